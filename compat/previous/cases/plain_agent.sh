# shellcheck shell=bash
# An agent without `--like-consul`. In the previous version, it behaves differently from that in agent.sh.
cluster # setup
spawn agent tenure agent --listen "127.0.0.1:$PORT9" --dns off --state-dir agent --node a --address 192.0.2.1
await api GET /health # setup
api PUT /v1/agent/service/register '{"Name":"web","ID":"w1","Port":80,"Address":"192.0.2.1","Check":{"TTL":"1h","Status":"passing"}}'
api PUT /v1/agent/service/register '{"Name":"db"}'
api GET /v1/agent/service/w1
api GET /v1/agent/service/db
api GET /v1/agent/checks
api GET /v1/health/checks/web
api GET /v1/catalog/services
api GET /api/v1/services/web
api GET /api/v1/nodes
api GET /v1/agent/self
api PUT /v1/agent/service/deregister/w1
stop agent
