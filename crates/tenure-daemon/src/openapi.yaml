openapi: 3.0.3
info:
  title: Tenure agent
  version: "1"
  license: {name: Apache-2.0}
  description: |
    Locks, services, configuration and web sessions for programs in any language. Routes under `/v1/` follow Consul's API, and return errors
    as plain text. Routes under `/api/v1/` return the same JSON that the `tenure` commands print, and errors as `{"error": "..."}`.

    If the agent requires tokens, `x-needs` says which ones a route accepts in addition to the admin token:

    | x-needs | token |
    |---|---|
    | Nothing | none |
    | SessionToken | only the token of a web session |
    | ServiceLists | read or app. Callers on the agent's machine need none. |
    | Find | read or app |
    | OwnLogin | app. If the cluster uses authentication, `Authorization` must have the caller's own login for it. |
    | Keys | kv. Read and app show only configuration sets. |
    | App, Read, Sessions, Kv | the token with the same name |
    | Admin | only the admin token |

    Tokens can be joined with commas. A route under `/v1/` returns 403 instead of omitting data that needs another token.

    Lists under `/api/v1/` are paginated. With `Accept: text/event-stream`, the agent sends the page or configuration set as an event, and
    sends it again after each change. Changes to services and to the items of a set are sent immediately. For other lists, the agent
    polls the cluster up to five times a second.

    `Authorization: Bearer` can also carry the agent's token, except on the routes for web sessions and holds. The agent ignores tokens in URLs,
    never logs tokens, and sets no cookies. It refuses requests whose `Origin` is not its own. Only `session/check` ignores
    `Origin` and `Host`, because proxies forward them.

    The routes for web sessions are below `/api/v1/namespaces/{namespace}/`. Those below `/api/v1/sessions` only list and end the sessions
    that older programs have stored without a namespace.

    The agent keeps copies of all services, and of the configuration sets that callers have asked for. Changes that it accepts during an
    outage appear in its copy only after the cluster has them. If the agent's user cannot read all services, the agent watches only those
    that callers ask for, and refuses to list all names.
servers:
  - url: http://127.0.0.1:8500
security: [{token: []}, {consulToken: []}, {}]

paths:
  /health:
    get:
      summary: Check that the agent has read the service list and that the cluster is available
      description: If the agent's user may not read the service list, only the cluster is checked.
      x-needs: Nothing
      responses: {"200": {$ref: "#/components/responses/Object"}, default: {$ref: "#/components/responses/Error"}}
  /livez:
    get:
      summary: Check that the agent is running
      x-needs: Nothing
      responses: &object {"200": {$ref: "#/components/responses/Object"}, default: {$ref: "#/components/responses/Error"}}
  /metrics:
    get:
      parameters: [{name: problems, in: query, schema: {type: boolean, default: true}, description: Check the cluster for problems.}]
      summary: Metrics for Prometheus
      x-needs: Read
      responses: {"200": {description: The metrics, content: {text/plain: {}}}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/openapi.yaml:
    get:
      summary: This file
      x-needs: Nothing
      responses: {"200": {description: This file, content: {application/yaml: {}}}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/agent:
    get:
      summary: The role of the caller's token, or `null`. With a role, also the node name and the version of the agent.
      description: "`roles` lists the roles of joined tokens, in the order admin, read, app, sessions, kv. `role` is the first of them."
      x-needs: Nothing
      parameters:
        - {name: user, in: query, schema: {type: boolean},
          description: "Also return `user`, the agent's user in the cluster. It is `null` without a login, and on etcd."}
      responses: *object

  /v1/agent/self:
    get:
      summary: The agent's datacenter and version, and the name and metadata of its node
      x-needs: ServiceLists
      responses: &consulObject {"200": {$ref: "#/components/responses/Object"}, default: {$ref: "#/components/responses/ConsulError"}}
  /v1/agent/services:
    get:
      summary: The instances of this agent, by ID
      x-needs: Find
      parameters:
        - &filter {name: filter, in: query, schema: {type: string, maxLength: 8192},
          description: "Only the rows that satisfy this expression of Consul's filter language, such as `blue in Tags and Port != 80`."}
      responses: *consulObject
  /v1/agent/checks:
    get:
      summary: The checks of this agent's node and instances, by ID
      x-needs: Find
      parameters: [*filter]
      responses: *consulObject
  /v1/agent/service/{id}:
    get:
      summary: One instance of this agent
      x-needs: Find
      parameters:
        - &id {name: id, in: path, required: true, schema: {type: string}}
        - {name: hash, in: query, schema: {type: string},
          description: The `ContentHash` of an earlier response. The request blocks until the instance changes.}
        - {name: wait, in: query, schema: {type: string, default: 5m}, example: 10ms,
          description: "How long a request with `hash` can block. The maximum is 10 minutes."}
      responses: *consulObject
  /v1/agent/service/register:
    put:
      summary: Register or update an instance
      description: >-
        The agent saves the registration in its state directory before it responds. If a file declares the instance, the registration
        replaces it until the next reload. An instance keeps the checks that the request does not mention.
      x-needs: App
      parameters: [{name: replace-existing-checks, in: query, schema: {type: boolean}, description: Remove the checks that the request does not mention.}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Registration"}}}}
      responses: &consulDone {"200": {description: Done}, default: {$ref: "#/components/responses/ConsulError"}}
  /v1/agent/service/deregister/{id}:
    put:
      summary: Deregister an instance
      description: >-
        A bare ID names an instance of this agent, and gets 404 if there is none. Name another agent's instance as `ID@NODE` or
        `SERVICE/ID@NODE`, and a library's instance as `SERVICE/ID`. An ambiguous name is refused.
      x-needs: App
      parameters: [{name: id, in: path, required: true, schema: {type: string}, description: "`ID`, `ID@NODE`, `SERVICE/ID@NODE` or `SERVICE/ID`"}]
      responses: *consulDone
  /v1/agent/service/maintenance/{id}:
    put:
      summary: Start or end maintenance for one of this agent's instances
      x-needs: App
      parameters:
        - *id
        - &enable {name: enable, in: query, required: true, schema: {type: boolean}}
        - &maintenanceReason {name: reason, in: query, schema: {type: string, maxLength: 256}}
      responses: *consulDone
  /v1/agent/maintenance:
    put:
      summary: Start or end maintenance for the node, which makes all its instances critical
      x-needs: App
      parameters: [*enable, *maintenanceReason]
      responses: *consulDone
  /v1/agent/reload:
    put:
      summary: Read the service files and the certificate again, as SIGHUP does; 500 if one is invalid
      x-needs: Admin
      responses: *consulDone
  /v1/agent/leave:
    put:
      summary: Remove this agent's node and instances from the cluster, and exit
      x-needs: Admin
      responses: *consulDone
  /v1/agent/force-leave/{node}:
    put:
      summary: Remove the instances of a stopped agent, and mark its node as left; 500 for an unknown node
      x-needs: Admin
      parameters:
        - {name: node, in: path, required: true, schema: {type: string}, example: node-1}
        - {name: prune, in: query, schema: {type: boolean}, description: Also remove the node from the list of members.}
      responses: *consulDone
  /v1/agent/health/service/id/{id}:
    get:
      summary: The health of one of this agent's instances, with `AggregatedStatus`, `Service` and `Checks`
      x-needs: Find
      parameters:
        - *id
        - &healthFormat {name: format, in: query, schema: {type: string, enum: [json, text]},
          description: "`text` returns only the status, as does `Accept: text/plain`."}
      responses: &ownHealth
        "200": {description: All checks pass, content: &ownHealthContent {application/json: {}, text/plain: {}}}
        "404": {description: The agent has no such instance, content: *ownHealthContent}
        "429": {description: The worst check has a warning, content: *ownHealthContent}
        "503": {description: "A check is critical, or the instance or the node is in maintenance", content: *ownHealthContent}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/agent/health/service/name/{service}:
    get:
      summary: The same for each of this agent's instances of a service. The worst one decides the status code.
      x-needs: Find
      parameters: [{name: service, in: path, required: true, schema: {type: string}, example: web}, *healthFormat]
      responses: *ownHealth
  /v1/agent/check/register:
    put:
      summary: Add a check to the instance `ServiceID` or, without that field, to the node
      description: >-
        The check needs a `Name` or an `ID`. It replaces a check with the same ID and keeps its status, unless `Status` is `critical`.
        The checks of the node count for each of its instances.
      x-needs: App
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/Check"}}}}
      responses: *consulDone
  /v1/agent/check/deregister/{check}:
    put:
      summary: Remove a check. An unknown ID is no error.
      x-needs: App
      parameters: [&check {name: check, in: path, required: true, schema: {type: string}, example: "service:web"}]
      responses: *consulDone
  /v1/agent/check/pass/{check}:
    put:
      summary: Mark a TTL check as passing
      x-needs: App
      parameters: &report
        - *check
        - {name: note, in: query, schema: {type: string}, description: "The output. It can have any length, and is cut to 4 KiB."}
      responses: *consulDone
  /v1/agent/check/warn/{check}:
    put:
      summary: Mark a TTL check as warning, which means that the instance works but has a problem
      x-needs: App
      parameters: *report
      responses: *consulDone
  /v1/agent/check/fail/{check}:
    put:
      summary: Mark a TTL check as critical
      x-needs: App
      parameters: *report
      responses: *consulDone
  /v1/agent/check/update/{check}:
    put:
      summary: Set the status of a TTL check
      x-needs: App
      parameters: [*check]
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [Status], properties: {Status: {$ref: "#/components/schemas/Status"}, Output: {type: string}}}
      responses: *consulDone
  /v1/status/leader:
    get:
      summary: The address of the cluster's leader
      x-needs: Nothing
      responses:
        "200": {description: "`HOST:PORT`", content: {application/json: {schema: {type: string}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/catalog/register:
    put:
      summary: Write an external node, one of its instances, and checks
      description: They stay until they are deregistered. Nothing runs the checks. The node of an agent gets 409.
      x-needs: App
      requestBody: {required: true, content: {application/json: {schema: {$ref: "#/components/schemas/CatalogRegistration"}}}}
      responses: &catalogWritten
        "200": {description: Done, content: {application/json: {schema: {type: boolean}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/catalog/deregister:
    put:
      summary: Remove the instance `ServiceID`, or else the check `CheckID`, or else the whole node
      description: Unknown names are no error. The node of a running agent gets 409.
      x-needs: App
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [Node]
              properties: {Node: {type: string, example: rds}, ServiceID: {type: string}, CheckID: {type: string}}
      responses: *catalogWritten
  /v1/catalog/services:
    get:
      summary: The names and tags of all services.
      x-needs: ServiceLists
      parameters: &blocking
        - &index {name: index, in: query, schema: {type: integer, minimum: 0},
          description: The `X-Consul-Index` of an earlier response of this agent. The request blocks until its own data changes.}
        - &wait {name: wait, in: query, schema: {type: string, default: 5m}, example: 10ms,
          description: "How long a request with `index` can block. The maximum is 10 minutes."}
        - &maxStale {name: max_stale, in: query, schema: {type: string, example: 1h},
            description: "Fail with 500 if the agent's copy is older."}
        - &consistent {name: consistent, in: query, schema: {type: boolean},
          description: Read from the cluster instead of the agent's copy. This fails with 500 during an outage.}
        - *filter
        - &nodeMeta {name: node-meta, in: query, schema: {type: array, items: {type: string}},
          description: "Only the rows whose node has all this metadata, each as `KEY:VALUE`."}
      responses: *consulObject
  /v1/catalog/service/{service}:
    get:
      summary: The instances of a service, without their health
      x-needs: Find
      parameters:
        - &service {name: service, in: path, required: true, schema: {type: string}, example: web}
        - &tag {name: tag, in: query, schema: {type: array, items: {type: string}}, description: Only instances with all these tags.}
        - *index
        - *wait
        - *maxStale
        - *consistent
        - *filter
        - *nodeMeta
      responses: &consulList {"200": {$ref: "#/components/responses/ConsulList"}, default: {$ref: "#/components/responses/ConsulError"}}
  /v1/catalog/datacenters:
    get:
      summary: The list of datacenters, which always has one entry
      x-needs: ServiceLists
      responses:
        "200": {description: The datacenter name, content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/health/service/{service}:
    get:
      summary: The instances of a service, each with `Node`, `Service` and `Checks`
      x-needs: Find
      parameters: [*service, *tag, {name: passing, in: query, schema: {type: boolean}}, *index, *wait, *maxStale, *consistent, *filter, *nodeMeta]
      responses: *consulList
  /v1/health/checks/{service}:
    get:
      summary: The checks of a service
      x-needs: Find
      parameters: [*service, *index, *wait, *maxStale, *consistent, *filter, *nodeMeta]
      responses: *consulList
  /v1/health/state/{state}:
    get:
      summary: All checks with this status, across all services
      x-needs: Find
      parameters:
        - {name: state, in: path, required: true, schema: {type: string, enum: [any, passing, warning, critical]}}
        - *index
        - *wait
        - *maxStale
        - *consistent
        - *filter
        - *nodeMeta
      responses: *consulList

  /v1/agent/members:
    get:
      summary: The agents of the cluster. `Status` is 1 while one runs, and 4 while it has only late instances.
      x-needs: ServiceLists
      parameters: [*filter]
      responses: *consulList
  /v1/status/peers:
    get:
      summary: The addresses of the cluster's voting members
      x-needs: ServiceLists
      responses:
        "200": {description: "A list of `HOST:PORT`", content: {application/json: {schema: {type: array, items: {type: string}}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/catalog/nodes:
    get:
      summary: The agents that run, and the nodes of all instances
      x-needs: Find
      parameters: [*index, *wait, *maxStale, *consistent, *filter, *nodeMeta]
      responses: *consulList
  /v1/catalog/node/{node}:
    get:
      summary: A node with its instances by their IDs, or `null`
      x-needs: Find
      parameters: &ofNode
        - &node {name: node, in: path, required: true, schema: {type: string}, example: node-1}
        - *index
        - *wait
        - *maxStale
        - *consistent
        - *filter
      responses: &consulNode
        "200": {description: "`Node` and `Services`", content: {application/json: {schema: {type: object, nullable: true}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/catalog/node-services/{node}:
    get:
      summary: A node with a list of its instances
      x-needs: Find
      parameters: *ofNode
      responses: *consulNode
  /v1/health/node/{node}:
    get:
      summary: The checks of a node and of its instances
      x-needs: Find
      parameters: *ofNode
      responses: *consulList

  /v1/kv/{key}:
    parameters:
      - {name: key, in: path, required: true, schema: {type: string}, example: app/greeting,
        description: "At most 16 KiB. `config/SET/ITEM` is an item of a configuration set, if that set exists."}
    get:
      summary: Read a key, or the keys with a prefix
      description: Status 404 also has `X-Consul-Index`. While the cluster is unavailable, ordinary keys get status 500.
      x-needs: Keys
      parameters:
        - {name: recurse, in: query, schema: {type: boolean}, description: Return all keys with this prefix.}
        - {name: keys, in: query, schema: {type: boolean}, description: Return only the names of the keys with this prefix.}
        - {name: separator, in: query, schema: {type: string}, description: "With `keys`, cut each name after the first separator."}
        - {name: raw, in: query, schema: {type: boolean}, description: Return only the value of a single key.}
        - {name: stale, in: query, schema: {type: boolean}, description: Also answer while the cluster has no leader.}
        - &revision {name: index, in: query, schema: {type: integer, minimum: 0},
          description: "An earlier `X-Consul-Index` of any agent, or a `ModifyIndex`. The request blocks until its own data changes."}
        - *wait
        - *consistent
      responses:
        "200": {description: "Objects with `Key` and a base64-encoded `Value`, key names (with `keys`), or a single value (with `raw`)",
          content: {application/json: {}, text/plain: {}}}
        default: {$ref: "#/components/responses/ConsulError"}
    put:
      summary: Write a key, or acquire or release it
      description: Use at most one of `cas`, `acquire` and `release`. An ended session gets status 500, and an item of a set 405.
      x-needs: Kv
      parameters:
        - {name: flags, in: query, schema: {type: integer, minimum: 0}, description: Any 64 bits. Each write replaces them.}
        - &cas {name: cas, in: query, schema: {type: integer, minimum: 0},
          description: "Only if the key has this `ModifyIndex`. For a write, 0 means that it must not exist."}
        - {name: acquire, in: query, schema: {type: string}, description: Only if this session gets or has the lock.}
        - {name: release, in: query, schema: {type: string}, description: Only if this session has the lock. It gives it up.}
      requestBody: {description: At most 512 KiB, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses: &consulBoolean
        "200": {description: Whether it was done, content: {application/json: {schema: {type: boolean}}}}
        default: {$ref: "#/components/responses/ConsulError"}
    delete:
      summary: Delete a key, or the keys with a prefix. Configuration sets stay.
      x-needs: Kv
      parameters:
        - *cas
        - {name: recurse, in: query, schema: {type: boolean}, description: Delete all keys with this prefix.}
      responses: *consulBoolean
  /v1/txn:
    put:
      summary: Apply operations on keys together, or not at all
      x-needs: Kv
      requestBody:
        required: true
        description: At most 512 KiB
        content:
          application/json:
            schema:
              type: array
              maxItems: 128
              items:
                type: object
                required: [KV]
                properties:
                  KV:
                    type: object
                    required: [Verb, Key]
                    properties:
                      Verb: {type: string, enum: [set, cas, lock, unlock, delete, delete-cas, delete-tree, get, get-or-empty, get-tree,
                        check-index, check-session, check-not-exists]}
                      Key: {type: string}
                      Value: {type: string, format: byte}
                      Flags: {type: integer, minimum: 0}
                      Index: {type: integer, minimum: 0}
                      Session: {type: string}
      responses:
        "200": {description: "`Results`, each with a `KV`", content: {application/json: {schema: {type: object}}}}
        "409": {description: "`Errors`, each with `OpIndex` and `What`", content: {application/json: {schema: {type: object}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/session/create:
    put:
      summary: Create a session, which can hold keys
      description: As in Consul, an invalid TTL or behavior, an unknown node, and an unknown or critical check get status 500.
      x-needs: Kv
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                Name: {type: string}
                Node: {type: string,
                  description: "The default is the node of this agent. An external node has no `serfHealth`, so it needs `NodeChecks`."}
                TTL: {type: string, example: 15s, description: 10 s to 24 h. The session ends if it is not renewed for twice this time.}
                Behavior: {type: string, enum: [release, delete], default: release, description: What happens to its keys when it ends.}
                LockDelay: {oneOf: [{type: string}, {type: number}], default: 15s,
                  description: "How long nobody gets its keys after it has ended, at most 60 s. A number below 1,000 is seconds, and a higher one nanoseconds."}
                NodeChecks: {type: array, items: {type: string}, default: [serfHealth],
                  description: "The session ends if one of these checks is critical or removed, or if the node stops or is removed."}
                Checks: {type: array, items: {type: string}, description: The same as `NodeChecks`.}
                ServiceChecks: {type: array, items: {type: object, properties: {ID: {type: string}}}, description: More such checks.}
      responses:
        "200": {description: Its `ID`, content: {application/json: {schema: {type: object}}}}
        default: {$ref: "#/components/responses/ConsulError"}
  /v1/session/renew/{session}:
    put:
      summary: Renew a session. If it has ended, the status is 404.
      x-needs: Kv
      parameters:
        - &consulSession {name: session, in: path, required: true, schema: {type: string, format: uuid},
          description: "As in Consul, a text that is no UUID gets status 500."}
      responses: *consulList
  /v1/session/destroy/{session}:
    put:
      summary: End a session
      x-needs: Kv
      parameters: [*consulSession]
      responses: *consulBoolean
  /v1/session/info/{session}:
    get:
      summary: A list with this session, or an empty one
      x-needs: Kv
      parameters: [*consulSession, *revision, *wait]
      responses: *consulList
  /v1/session/list:
    get:
      summary: All sessions
      x-needs: Kv
      parameters: [*revision, *wait]
      responses: *consulList
  /v1/session/node/{node}:
    get:
      summary: The sessions of a node
      x-needs: Kv
      parameters: [*node, *revision, *wait]
      responses: *consulList

  /api/v1/config:
    get:
      summary: All configuration sets, as in `tenure config ls`
      x-needs: Find
      parameters:
        - {name: deleted, in: query, schema: {type: boolean},
          description: "List the deleted sets instead, each with the `version` that a rollback restores it from."}
        - &prefix {name: prefix, in: query, schema: {type: string}, description: Only names with this prefix.}
        - &limit {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
        - &page {name: page, in: query, schema: {type: string}, description: The `Tenure-Next-Page` header of the previous page.}
      responses: &list {"200": {$ref: "#/components/responses/Page"}, default: {$ref: "#/components/responses/Error"}}
  /api/v1/config/{app}:
    parameters: &app [{name: app, in: path, required: true, schema: {type: string}, example: shop}]
    get:
      summary: The items of a set, including inherited items and overrides
      x-needs: Find
      parameters:
        - {name: own, in: query, schema: {type: boolean},
          description: "Return only the set's own published items, including `extends`. Use this to edit the set."}
        - {name: consistent, in: query, schema: {type: boolean}, description: Read from the cluster instead of the agent's copy.}
        - {name: version, in: query, schema: {type: integer, minimum: 1}, description: Return this version from the history.}
        - {name: format, in: query, schema: &fileFormat {type: string, enum: [json, yaml, toml, properties, env, docker]},
          description: "Return a file, as `tenure config export` does. Streams are always JSON."}
      responses:
        "200":
          description: The items. In a stream, `null` means that the set does not exist.
          headers:
            ETag: {schema: {type: string}, description: Send this as `If-Match` when you change the set.}
            Tenure-Keeps-Order: {schema: {type: boolean}, description: Present if the items are in a kept order instead of sorted.}
            Tenure-Age-Ms: {schema: {type: integer}, description: The age of the agent's copy in milliseconds.}
          content: {application/json: {schema: {type: object}}, text/event-stream: {}, text/plain: {}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Publish a version that replaces all items of the set, in the order of the body
      x-needs: Admin
      parameters:
        - &ifMatch {name: If-Match, in: header, schema: {type: string},
          description: "The `ETag` of an earlier read. If it no longer matches, the request fails with 412."}
        - &ifNoneMatch {name: If-None-Match, in: header, schema: {type: string, enum: ["*"]},
          description: The request fails if the set or key already exists.}
        - &configAuthor {name: author, in: query, schema: {type: string, maxLength: 256}}
        - &configNote {name: note, in: query, schema: {type: string, maxLength: 256}}
        - &bodyFormat {name: format, in: query, schema: *fileFormat, description: The format of the body. The default is JSON.}
        - &document {name: document, in: query, schema: {type: integer, minimum: 1}, description: Which document of a YAML file to read.}
        - {name: keep_order, in: query, deprecated: true, schema: {type: boolean}, description: Has no effect.}
        - {name: convert, in: query, schema: *fileFormat, description: "Publish nothing, and return the items of the body in this format."}
      requestBody: &items {required: true, content: {application/json: {schema: {type: object}, example: {workers: 4}}}}
      responses:
        "200": {description: "`set` and `version`, which is `null` if nothing has changed. With `convert`, the items.",
          headers: {Tenure-Reordered: {schema: {type: boolean}, description: Present if the nesting of the set has moved items of a flat file.}},
          content: {application/json: {schema: {type: object}}, text/plain: {}}}
        default: {$ref: "#/components/responses/Error"}
    patch:
      summary: Publish changes to some items. `null` removes an item.
      x-needs: Admin
      parameters: [*ifMatch, *ifNoneMatch, *configAuthor, *configNote, *bodyFormat, *document]
      requestBody: *items
      responses: &published {"200": {$ref: "#/components/responses/Published"}, default: {$ref: "#/components/responses/Error"}}
    delete:
      summary: Delete the set and its overrides, but not its history
      x-needs: Admin
      parameters: &change [*ifMatch, *ifNoneMatch, *configAuthor, *configNote]
      responses: *published
  /api/v1/config/{app}/history:
    parameters: *app
    get:
      summary: The last 100 versions, oldest first
      x-needs: Find
      parameters: [{name: newest_first, in: query, schema: {type: boolean}}, *limit, *page]
      responses: *list
  /api/v1/config/{app}/history/overrides:
    parameters: *app
    get:
      summary: The last overrides with their values, oldest first, as in `tenure config history --overrides`
      description: The fields are `overrides`, `has_older`, and the `gaps` of the timeline.
      x-needs: Find
      parameters: [{name: show_secrets, in: query, schema: {type: boolean}, description: Do not mask secrets.}, *limit]
      responses: *object
  /api/v1/config/{app}/expired:
    parameters: *app
    get:
      summary: The overrides whose time was over, by item, each with its author and times
      x-needs: Find
      parameters: [*limit, *page]
      responses: *list
  /api/v1/config/{app}/rollback:
    parameters: *app
    post:
      summary: Publish an old version again
      x-needs: Admin
      parameters: *change
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [version], properties: {version: {type: integer, minimum: 1}}}}}
      responses: *published
  /api/v1/config/{app}/overrides:
    parameters:
      - {name: app, in: path, required: true, schema: {type: string}, example: shop}
      - {name: item, in: query, schema: {type: string}, example: log.level,
        description: "Required by PUT and DELETE. Use it for names with slashes, which proxies change in a path."}
    get:
      summary: The overrides of the set and of the sets that it extends, each with its author and remaining time
      x-needs: Find
      parameters: &paging [*limit, *page]
      responses: *list
    put: &override
      summary: Override an item for a limited time
      x-needs: Admin
      parameters: *change
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [value, for], properties: {value: {}, for: {$ref: "#/components/schemas/Duration"}}}
      responses: *object
    delete: &endOverride
      summary: End an override early
      x-needs: Admin
      parameters:
        - &ifLease {name: lease, in: query, schema: &leaseId {type: string, pattern: "^[0-9a-f]{16}$"},
          description: The request fails unless the override or instance still has this lease.}
      responses: *object
  /api/v1/config/{app}/overrides/{item}:
    parameters:
      - {name: app, in: path, required: true, schema: {type: string}, example: shop}
      - {name: item, in: path, required: true, schema: {type: string}, example: log.level}
    put: *override
    delete: *endOverride

  /api/v1/namespaces:
    get:
      summary: The namespaces that have web sessions, each with its `name` and `session_count`
      description: The agent's user must be allowed to read the prefix `/web-sessions/`.
      x-needs: Sessions
      parameters: [*limit, *page]
      responses: *list
  /api/v1/namespaces/{namespace}/sessions:
    parameters: &inNamespace
      - &sessionNamespace
        name: namespace
        in: path
        required: true
        description: The application. A session's token is valid only in its namespace.
        schema: {type: string, pattern: "^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$", example: shop}
    post:
      summary: Create a web session. Its token is returned only on creation and on rotation.
      x-needs: Sessions
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                user: &user {type: string, maxLength: 256, example: alice}
                data: {type: object}
                idle: {$ref: "#/components/schemas/Duration"}
                lifetime: {$ref: "#/components/schemas/Duration"}
      responses: {"201": {$ref: "#/components/responses/Session"}, default: {$ref: "#/components/responses/Error"}}
    get: &listWebSessions
      summary: The sessions of a user
      x-needs: Sessions
      parameters: [&ofUser {name: user, in: query, required: true, schema: *user}, *limit, *page]
      responses: *list
    delete: &endWebSessions
      summary: End all sessions of a user
      x-needs: Sessions
      parameters: [*ofUser]
      responses: *object
  /api/v1/namespaces/{namespace}/sessions/{id}:
    parameters: *inNamespace
    delete: &endWebSessionById
      summary: End a session by its ID (not its token)
      x-needs: Sessions
      parameters: [{name: id, in: path, required: true, schema: {type: string, pattern: "^[0-9a-f]{32}$"}}]
      responses: *object
  /api/v1/namespaces/{namespace}/session:
    parameters: *inNamespace
    get:
      summary: Read the session identified by the request's session token
      description: If the session has ended, this route and the others for one session return 401.
      x-needs: Sessions
      security: &withSession [{token: [], session: []}, {token: [], cookie: []}, {session: []}, {cookie: []}]
      parameters: [{name: touch, in: query, schema: {type: boolean}, description: Also restart its idle timeout.}]
      responses: &session {"200": {$ref: "#/components/responses/Session"}, default: {$ref: "#/components/responses/Error"}}
    patch:
      summary: Change the session. `data` is a JSON merge patch.
      x-needs: Sessions
      security: *withSession
      requestBody:
        content:
          application/json:
            schema: {type: object, properties: {user: *user, data: {type: object}, idle: {$ref: "#/components/schemas/Duration"}}}
      responses: *session
    delete:
      summary: End the session
      x-needs: Sessions
      security: *withSession
      responses: *object
  /api/v1/namespaces/{namespace}/session/rotate:
    parameters: *inNamespace
    post:
      summary: Give the session a new token. Checks on other agents refuse the old one within a second.
      x-needs: Sessions
      security: *withSession
      responses: *session
  /api/v1/namespaces/{namespace}/session/check:
    parameters: *inNamespace
    get: &checkWebSession
      summary: Check and touch a session, for nginx's `auth_request`, Traefik's `forwardAuth` and Envoy's `ext_authz`
      description: >-
        All other methods do the same as GET, because Envoy keeps the visitor's method. The query and the body are ignored.
        The agent caches the sessions that it has checked. It watches their namespaces for changes. The status is 503
        if its copy is too old and the cluster has not answered within 5 s. If the cache is full, other sessions are evicted.
      x-needs: SessionToken
      security: [{session: []}, {cookie: []}]
      responses:
        "200":
          description: The session exists and has a user.
          headers:
            Tenure-User: {schema: {type: string}, description: The percent-encoded user name.}
            Tenure-Session: {schema: {type: string}, description: The ID of the session.}
        "401": {description: "There is no such session, or it has no user."}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/namespaces/{namespace}/session/check/{ignored}:
    parameters:
      - *sessionNamespace
      -
        name: ignored
        in: path
        required: true
        description: The visitor's path, which Envoy appends to its `path_prefix`. It has no effect, can contain slashes, and can be empty.
        schema: {type: string}
    get: *checkWebSession

  /api/v1/sessions:
    get: *listWebSessions
    delete: *endWebSessions
  /api/v1/sessions/{id}:
    delete: *endWebSessionById

  /api/v1/holds:
    post:
      summary: Take a lock or a leadership, register an instance, or join a pool
      description: >-
        The request waits until the caller has the hold. A caller that closes its connection leaves the queue. The agent renews the
        lease only until it responds. Needs Tenure.
      x-needs: OwnLogin
      security: &ownLogin [{token: [], password: []}, {token: [], login: []}, {token: []}, {password: []}, {login: []}, {}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              oneOf:
                - {$ref: "#/components/schemas/LockRequest"}
                - {$ref: "#/components/schemas/InstanceRequest"}
                - {$ref: "#/components/schemas/WorkerRequest"}
      responses:
        "201": {description: The caller has the hold, content: {application/json: {schema: {$ref: "#/components/schemas/Hold"}}}}
        "409": {$ref: "#/components/responses/Error"}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/holds/{hold}:
    parameters: &ofHold [{name: hold, in: path, required: true, schema: {type: string}, description: The field `hold` of the response that gave it.}]
    get:
      summary: Check that a hold still has its key. If it is lost, the request fails with 410. This renews nothing.
      x-needs: OwnLogin
      security: *ownLogin
      parameters:
        - {name: wait, in: query, schema: {$ref: "#/components/schemas/Duration"}, description: How long to wait for a loss first.}
      responses: &hold
        "200": {description: The hold, content: {application/json: {schema: {$ref: "#/components/schemas/Hold"}}}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Renew a hold. If the hold is lost, the request fails with 410.
      description: The response has only `valid_ms`, and `report_error` if the cluster has refused to change an instance's health.
      x-needs: OwnLogin
      security: *ownLogin
      requestBody:
        description: An instance can report its health.
        content:
          application/json:
            schema: {type: object, properties: {status: {$ref: "#/components/schemas/Status"}, output: {type: string}}}
      responses: *hold
    delete:
      summary: Release a hold. If it was lost before, the request fails with 410. It is safe to repeat.
      x-needs: OwnLogin
      security: *ownLogin
      responses: *hold
  /api/v1/holds/{hold}/slots:
    parameters: *ofHold
    get:
      summary: The slots of a pool's worker, each with its `token`, `key` and `order`. If the worker has left, the request fails with 410.
      description: >-
        The order is `work`, `stop` or `lost`. In an event stream, an event without `is_complete` has only the changed `slots`, and the
        numbers of those that were `removed`. With `has_left`, the worker must join again.
      x-needs: OwnLogin
      security: *ownLogin
      responses:
        "200": {description: The slots, content: {application/json: {schema: {type: object}}, text/event-stream: {}}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/holds/{hold}/release:
    parameters: *ofHold
    post:
      summary: Give up slots whose work has ended. It is safe to repeat.
      x-needs: OwnLogin
      security: *ownLogin
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                slots:
                  type: array
                  maxItems: 256
                  items: {type: object, required: [slot, token], properties: {slot: {type: integer, minimum: 0}, token: {type: integer}}}
                drain: {type: boolean, description: The worker gets no further slots.}
      responses: *object
  /api/v1/pools:
    get:
      summary: The pools, as in `tenure pool ls`
      x-needs: Read
      parameters: [*limit, *page]
      responses: *list
  /api/v1/pools/{pool}:
    parameters: &ofPool [{name: pool, in: path, required: true, schema: {type: string}}]
    get:
      summary: The workers and the slots of a pool, as in `tenure pool show`
      x-needs: Read
      responses: *object
    patch:
      summary: Create a pool, or change its settings
      x-needs: OwnLogin
      security: *ownLogin
      requestBody:
        content:
          application/json:
            schema:
              type: object
              properties:
                slots: {type: integer, minimum: 1, maximum: 65536}
                return_delay: {$ref: "#/components/schemas/Duration"}
      responses: *object
  /api/v1/pools/{pool}/holders:
    parameters: *ofPool
    get:
      summary: For each slot, the `address` and `token` of its holder, or `null`. An event stream reports each change at once.
      x-needs: OwnLogin
      security: *ownLogin
      responses:
        "200":
          description: The holders. The list is empty if the pool does not exist.
          content: {application/json: {schema: {type: array, items: {type: object, nullable: true}}}, text/event-stream: {}}
        default: {$ref: "#/components/responses/Error"}
  /api/v1/leader:
    get:
      summary: The `value`, `token` and `lease` of the leader of an election, or `null`. An event stream reports each change at once.
      x-needs: OwnLogin
      security: *ownLogin
      parameters: [{name: name, in: query, required: true, schema: {type: string, minLength: 1}}]
      responses:
        "200": {description: The leader, content: {application/json: {schema: {type: object, nullable: true}}, text/event-stream: {}}}
        default: {$ref: "#/components/responses/Error"}

  /api/v1/services:
    get:
      summary: All services with their instance counts by state, as in `tenure service ls`
      description: A service is listed if one of its instances matches all conditions. All its instances are counted.
      x-needs: Find
      parameters:
        - &unhealthy {name: unhealthy, in: query, schema: {type: boolean}, description: Only critical or late instances match.}
        - &warning {name: warning, in: query, schema: {type: boolean}, description: Only healthy instances with a warning match.}
        - &instanceState {name: state, in: query, schema: {type: string, enum: [healthy, critical, late, maintenance]}}
        - &instanceTag {name: tag, in: query, schema: {type: string}, description: In any letter case. It can be repeated.}
        - &instanceId {name: id, in: query, schema: {type: string}, description: Only the instance with this ID matches.}
        - {name: worst_first, in: query, schema: {type: boolean}, description: Sort by the share of healthy instances.}
        - name: lost
          in: query
          schema: {type: boolean}
          description: >-
            Instead, list the services whose last instance has expired within the last hour, or was removed for its failed checks. Each
            has `service`, `instances` and `at`. The only condition is `prefix`. The list is empty with etcd.
        - *prefix
        - *limit
        - *page
      responses: *list
  /api/v1/services/{service}:
    get:
      summary: The instances of a service, as in `tenure service get`
      description: >-
        A row has `"unconfirmed": true` if the agent lists the instance as healthy although the cluster has it as late, or has removed it.
        In Consul's API, the `Output` of its check `serfHealth` then begins with `Unconfirmed`.
      x-needs: Find
      parameters:
        - *service
        - *unhealthy
        - *warning
        - *instanceState
        - *instanceTag
        - *instanceId
        - {name: worst_first, in: query, schema: {type: boolean}, description: "Sort: critical, late, warning, maintenance, healthy."}
        - {name: checks, in: query, schema: {type: boolean}, description: Add the checks of each instance and of its node.}
        - name: since
          in: query
          schema: {type: boolean}
          description: Add when the instance became late, its maintenance began, or else its health changed, if known. It needs a quorum.
        - {name: all, in: query, schema: {type: boolean}, description: "Ignore `limit`, so that a stream has all instances. Not with `since`."}
        - *limit
        - *page
      responses: *list
  /api/v1/removed-instances:
    get:
      summary: The instances of a service whose leases have ended and that have not come back, newest first
      description: >-
        `why` is `expired`, `checks_failed`, `process_failed`, `deregistered` or `revoked`.
        The agent knows the last 10,000 removals of all services, as far
        as the cluster remembers their leases. The list is empty with etcd.
      x-needs: Read
      parameters: [{name: service, in: query, required: true, schema: {type: string}}, *instanceId, *limit, *page]
      responses: *list
  /api/v1/removed-services:
    get:
      summary: The last removed instance of each service that has no instances now, newest first
      x-needs: Read
      parameters: [*prefix, *limit, *page]
      responses: *list
  /api/v1/nodes:
    get:
      summary: The agents in the list of nodes with their checks, worst first
      description: >-
        With `all`, it also lists external nodes, and failed agents, if the agent's user may read the records of nodes.
        Their `state` is `external` or `failed` instead of `alive`, and their `lease` and `version` are empty.
      x-needs: Read
      parameters: [*prefix, *limit, *page, {name: all, in: query, schema: {type: boolean}}]
      responses: *list
  /api/v1/services/{service}/{id}:
    delete:
      summary: Deregister an instance
      x-needs: App
      parameters: [*service, *id, *ifLease]
      responses: *object
  /api/v1/services/{service}/{id}/maintenance:
    parameters: [*service, *id, *ifLease]
    put:
      summary: Take an instance out of service
      x-needs: App
      requestBody: &reason {content: {application/json: {schema: {type: object, properties: {reason: {type: string, maxLength: 256}}}}}}
      responses: *object
    delete:
      summary: Put an instance back into service
      x-needs: App
      responses: *object

  /api/v1/summary:
    get:
      summary: The numbers for an overview of the cluster. Without a quorum, the request fails with 503.
      description: >-
        Has the revision, leader, sizes and alarms. `leases` counts the live leases by state. `totals` counts the leases that were
        granted, renewed, expired and revoked in the whole cluster since the member `member_id` started.
        Both are null with etcd. `leases` is also null if
        authentication is enabled and the agent's user lacks the role `root`.
      x-needs: Read
      responses: *object
  /api/v1/problems:
    get:
      summary: What is wrong, as in `tenure problems`. It also answers without a quorum.
      description: >-
        `problems` has up to 100 of each kind, the worst first. Each has `kind`, `severity`, `name`, `text`, and the parameters of its kind.
        `total` and `counts` include those that are not listed. `unchecked` says which areas could not be checked completely. All is well
        only if both lists are empty. Callers share a report for 1 to 5 s, and the header `Tenure-Age-Ms` has its age.
      x-needs: Read
      responses: *object
  /api/v1/search:
    get:
      summary: Services, instances, sets, items and jobs whose names contain a text, in any letter case
      description: >-
        Items are also found by their published values, except for secrets. Such a row has an excerpt in `value`.
        Instances are also found by their addresses and tags. Each of the five fields has `rows`, their `total`, and `unsearched`. That
        is null, or says why matches may be missing. Its `kind` is `denied`, `failed`, or `too_many` after 100,000 keys or 32 MiB.
      x-needs: Read
      parameters: [{name: q, in: query, required: true, schema: {type: string, minLength: 1, maxLength: 256}}, *limit]
      responses: *object
  /api/v1/events:
    get:
      summary: The timeline, as in `tenure events`. Secrets are masked. etcd does not support it.
      description: >-
        The response has `entries` with the newest first, `gaps`, `position`, `now_unix_ms`, and `next_page` unless it is the last page.
        A stream sends the same object with the oldest entry first, and then one for each batch of new entries and gaps. The ID of
        each message is its `position`. To resume at any agent, send it as `Last-Event-ID` or `after`. A stream refuses `until`,
        `before` and `page`.
      x-needs: Read
      parameters:
        - {name: since, in: query, schema: {type: string, example: 1h}, description: "An age, a date, or Unix time. The default zone is UTC."}
        - {name: until, in: query, schema: {type: string, example: now}}
        - {name: kind, in: query, schema: {type: string, example: "late,expired"},
          description: "Comma-separated kinds, or `all`. The default is all but `released`."}
        - {name: name, in: query, schema: {type: string, maxLength: 256}, description: "A part of a name, holder or key, in any letter case."}
        - {name: lease, in: query, schema: *leaseId}
        - {name: ungrouped, in: query, schema: {type: boolean},
          description: "One entry for each lease. To list one group, also pass its `kind`, `after` and `before`."}
        - {name: after, in: query, schema: {type: string}, description: Only events after this position.}
        - {name: before, in: query, schema: {type: string}, description: Only events before this position.}
        - {name: page, in: query, schema: {type: string}, description: "`next_page` of the previous response."}
        - *limit
      responses: *object
  /api/v1/leases:
    get:
      summary: The lease table, as in `tenure lease ls`. With etcd, only `ids` is supported.
      x-needs: Read
      parameters:
        - {name: ended, in: query, schema: {type: boolean}, description: "List ended leases instead of live ones, most recent first."}
        - {name: ids, in: query, schema: {type: string}, description: Comma-separated lease IDs.}
        - {name: state, in: query, schema: {type: string, enum: [active, pending, late, expired, revoked]},
          description: "`expired` and `revoked` imply `ended`. The other states cannot be combined with it."}
        - {name: holder, in: query, schema: {type: string}}
        - {name: holder_prefix, in: query, schema: {type: string}}
        - {name: contains, in: query, schema: {type: string, maxLength: 256},
          description: "A part of the holder, in any letter case. Ended leases are also found by their resources."}
        - {name: with_claims, in: query, schema: {type: boolean}, description: Only leases that hold a lock or wait for one.}
        - {name: caches, in: query, schema: {type: boolean}, description: Only the leases of strict caches.}
        - {name: by_time_left, in: query, schema: {type: boolean}, description: Sort live leases by their time left instead of their IDs.}
        - {name: waiting, in: query, schema: {type: boolean}, description: Only leases that wait for a lock and hold none.}
        - {name: resource, in: query, schema: {type: string}}
        - {name: key_prefix, in: query, schema: {type: string}}
        - {name: parent, in: query, schema: *leaseId,
          description: List the tree of leases under this lease.}
        - *limit
        - *page
      responses: *list
  /api/v1/leases/{id}:
    parameters: &lease [{name: id, in: path, required: true, schema: *leaseId}]
    get:
      summary: A lease with its keys, even if it has ended
      x-needs: Read
      parameters: [{name: limit, in: query, schema: {type: integer, minimum: 0}, description: Return at most this many keys.}]
      responses: *object
    delete:
      summary: Revoke a lease
      x-needs: Admin
      requestBody: *reason
      responses: *object
  /api/v1/leases/{id}/explanation:
    parameters: *lease
    get:
      summary: What happened to a lease, as in `tenure lease explain`
      x-needs: Read
      responses: *object
  /api/v1/explanation:
    get:
      summary: What happened to a key, as in `tenure explain`
      description: >-
        `kind` is `exists`, `expired`, `revoked`, `deleted`, `lock_broken` or `unknown`, and `text` says it in English. `revision` and `at`
        belong to the last change. `lease` is the explanation of the key's lease. `unknown` lists what the cluster cannot tell.
        A key without a record also has the status 200. If a key is back after the end of a lease deleted it, `last_loss` names that lease.
      x-needs: Read
      parameters: [{name: key, in: query, required: true, schema: {type: string, minLength: 1}, description: "Any bytes, percent-encoded."}]
      responses: *object
  /api/v1/locks:
    get:
      summary: The locks that are held, as in `tenure lock ls`, sorted by name. With etcd, the request fails with 501.
      description: >-
        A lock is listed only if the agent's user may read all keys below its name. A request looks at no more than ten times `limit`
        queues, so a page can be short even if more follow.
      x-needs: Read
      parameters:
        - *prefix
        - {name: contains, in: query, schema: {type: string, maxLength: 256}, description: "A part of the name, in any letter case."}
        - {name: dates, in: query, schema: {type: boolean},
          description: "Add `since` if the member knows when the holder got the lock, and `or_earlier` if that history is compacted."}
        - {name: contended, in: query, schema: {type: boolean}, description: "Only locks with waiters. Those with the most claims come first."}
        - *limit
        - *page
      responses: *list
  /api/v1/lock:
    get:
      summary: The holders and the queue of a lock, as in `tenure lock who`. With etcd, a lease has only `id`, `ttl`, `left` and `claims`.
      x-needs: Read
      parameters: [&lock {name: name, in: query, required: true, schema: {type: string, minLength: 1}}, *limit, *page]
      responses: *list
    delete:
      summary: Break a lock. If its holder has changed, the request fails with 409.
      x-needs: Admin
      parameters: [*lock, {name: token, in: query, required: true, schema: {type: integer}, description: The fencing token of the holder.}]
      requestBody: *reason
      responses: *list
  /api/v1/lock/history:
    get:
      summary: The last 20 holders of a lock, newest first, including the current ones
      description: >-
        They come from the last 50,000 revisions, as far as these are not compacted. Each has `token`, `lease`, `holder`, `granted_at`,
        `from_revision` and `until_revision`. If `from_is_exact` is false, `from_revision` is the token, which is a lower bound.
        `from` and `until` are null if the member has restarted since, unless a lease ended then. `end` or `broken` says why a turn ended.
      x-needs: Read
      parameters: [*lock]
      responses: *list
  /api/v1/jobs:
    get:
      summary: The scheduled jobs, as in `tenure cron ls`
      x-needs: Read
      parameters: &search [*prefix, *limit, *page]
      responses: *list
  /api/v1/jobs/{job}:
    get:
      summary: The most recent runs of a job
      x-needs: Read
      parameters: [{name: job, in: path, required: true, schema: {type: string}}, *limit, *page]
      responses: *list
  /api/v1/jobs/{job}/timeline:
    get:
      summary: The runs of a job and the times that it has missed, newest first
      x-needs: Read
      parameters: [{name: job, in: path, required: true, schema: {type: string}}, *limit, *page]
      responses: *list
  /api/v1/changes:
    get:
      summary: A `version` that stays the same only while the keys or leases do not change. Asking often costs the cluster little.
      x-needs: Read
      parameters:
        - {name: prefix, in: query, schema: {type: string}, description: The prefix of the keys.}
        - {name: leases, in: query, schema: {type: boolean}, description: Follow the states of leases instead of keys. Needs Tenure.}
      responses: *object
  /api/v1/keys:
    get:
      summary: Keys without their values
      x-needs: Read
      parameters:
        - *prefix
        - {name: separator, in: query, schema: {type: string},
          description: "Keys that contain this separator after the prefix are grouped into folders, each with `prefix` and `count`."}
        - *limit
        - *page
      responses: *list
  /api/v1/key:
    parameters: [{name: key, in: query, required: true, schema: {type: string, minLength: 1}, description: "Any bytes, percent-encoded."}]
    get:
      summary: A key with its value. The `ETag` is the key's revision.
      x-needs: Read
      parameters: [{name: revision, in: query, schema: {type: integer, minimum: 0}}]
      responses: *object
    put:
      summary: Write a key. An existing key keeps its lease.
      x-needs: Admin
      parameters: [*ifMatch, *ifNoneMatch]
      requestBody: {description: The value, content: {application/octet-stream: {schema: {type: string, format: binary}}}}
      responses: *object
    delete:
      summary: Delete a key
      x-needs: Admin
      parameters: [*ifMatch]
      responses: *object
  /api/v1/clients:
    get:
      summary: The clients of all members and their load within one second, as in `tenure top`
      x-needs: Read
      parameters:
        - {name: sort, in: query, schema: {type: string, enum: [requests, bytes, watches, leases, connections], default: requests}}
        - {name: quick, in: query, schema: {type: boolean}, description: "Count for only 50 ms, which gives rough rates."}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 100}}
      responses: *object
  /api/v1/caches:
    get:
      summary: The prefixes that allow strict caches, as in `tenure cache ls`
      x-needs: Read
      responses: *list
  /api/v1/consul-sessions:
    get:
      summary: Consul's sessions with their leases
      description: Only the admin token gets `id`, `key_count` and `keys`, which has the first 10 keys that the session holds.
      x-needs: Read
      parameters: [*limit, *page]
      responses: *list
  /api/v1/cluster:
    get:
      summary: The members, as in `tenure status`
      x-needs: Read
      responses: *object
  /api/v1/cluster/leader:
    put:
      summary: Transfer leadership to a member
      x-needs: Admin
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [member]
              properties:
                member: {type: string, description: The member's ID or name.}
                from: {type: string, description: The request fails unless the member with this ID is the leader.}
      responses: *object
  /api/v1/cluster/backup:
    get:
      summary: Download a backup, as in `tenure snapshot save`
      x-needs: Admin
      responses:
        "200": {description: The backup, content: {application/octet-stream: {}}}
        default: {$ref: "#/components/responses/Error"}

components:
  securitySchemes:
    token: {type: apiKey, in: header, name: Tenure-Token}
    consulToken: {type: apiKey, in: header, name: X-Consul-Token}
    session: {type: http, scheme: bearer, description: The token of a web session.}
    password: {type: http, scheme: basic, description: A user of the cluster.}
    login: {type: http, scheme: bearer, description: "A token of the cluster, such as a JWT."}
    cookie: {type: apiKey, in: cookie, name: session, description: The token of a web session.}
  responses:
    Object:
      description: Success
      content: {application/json: {schema: {type: object}}, text/event-stream: {}}
    Page:
      description: A page of the list
      headers:
        Tenure-Next-Page: {schema: {type: string}, description: Absent on the last page.}
        Tenure-Total: {schema: {type: integer}, description: "The rows of all pages. Only for `worst_first`, `lost`, removals and nodes."}
      content: {application/json: {schema: {type: array, items: {type: object}}}, text/event-stream: {}}
    Published:
      description: The new version, or `null` if nothing has changed
      content: {application/json: {schema: {type: object, properties: {set: {type: string}, version: {type: integer, nullable: true}}}}}
    Session:
      description: The session
      content: {application/json: {schema: {$ref: "#/components/schemas/Session"}}}
    Error:
      description: An error message that describes the problem and how to fix it
      content:
        application/json:
          schema:
            type: object
            required: [error]
            properties:
              error: {type: string}
              reason:
                type: string
                description: >-
                  For programs: `compacted` if the history of the requested revision is deleted, `no_leader` if the cluster has no
                  leader, `encoding` if the body is no text, and `several_documents` if a YAML body needs the parameter `document`.
                  For holds, `held` if the wait has ended. With 410, it is `expired`, `revoked`, `broken`, `released`, `deregistered`,
                  `replaced` or `unknown`.
              field: {type: string, description: The field of the body that is invalid.}
              line: {type: integer, description: The line of the body that is invalid.}
    ConsulList:
      description: A list in Consul's format
      headers:
        X-Consul-Index: {schema: {type: integer}}
        X-Consul-KnownLeader: {schema: {type: boolean}, description: False if the copy is at least 10 s old.}
        X-Consul-LastContact: {schema: {type: integer}, description: The age of an out-of-date copy in milliseconds. Otherwise 0.}
      content: {application/json: {schema: {type: array, items: {type: object}}}}
    ConsulError:
      description: An error message that describes the problem and how to fix it
      content: {text/plain: {}}
  schemas:
    Duration: {type: string, pattern: "^([0-9]+(ms|s|m|h|d))+$", example: 30s}
    Status: {type: string, enum: [passing, warning, critical]}
    LockRequest:
      type: object
      description: At most one of `value`, `shared` and `permits` can be set. The maximum size is 64 KiB.
      required: [lock]
      properties:
        lock: {type: string, minLength: 1, maxLength: 2048, example: locks/orders}
        ttl: {type: string, default: 10s, description: "At least 100ms. Each duration can also be a number in the field with `_ms`."}
        wait: {type: string, example: 0s, description: "After this time, the request fails with 409. By default, it has no limit."}
        holder: {type: string, maxLength: 256, description: A name for people. The default is the agent's node.}
        value: {type: string, description: What observers of an election see.}
        shared: {type: boolean}
        permits: {type: integer, minimum: 1, description: Makes the lock a semaphore.}
        ephemeral: {type: boolean, description: The semaphore leaves no key when it is idle.}
        release_on_exit: {type: boolean, description: The response then has `witness`.}
    InstanceRequest:
      type: object
      description: "`id` and `address` have defaults only on loopback and Unix sockets. The maximum size is 64 KiB."
      required: [service]
      properties:
        service: {type: string, minLength: 1, maxLength: 120, example: web}
        id: {type: string, maxLength: 120, description: "The default is `HOST-PORT`, with the name of the agent's machine."}
        address: {type: string, description: The default is that of the agent's own instances.}
        port: {type: integer, minimum: 0, maximum: 65535}
        tags: {type: array, items: {type: string}}
        meta: {type: object, additionalProperties: {type: string}}
        status: {$ref: "#/components/schemas/Status"}
        output: {type: string, description: "A text for `status`, whose default is `passing`."}
        ttl: {type: string, default: 10s}
        grace: {type: string, default: 30s, description: How long the instance is listed as late after its TTL.}
        wait: {type: string, example: 0s, description: "How long to wait while another process is listed. By default, there is no limit."}
        stand_in: {type: boolean, description: Be listed only while no newer healthy process is. Set it after the reason `replaced`.}
    WorkerRequest:
      type: object
      required: [pool]
      properties:
        pool: {type: string, minLength: 1, maxLength: 120, example: orders}
        slots: {type: integer, minimum: 1, maximum: 65536, description: "Creates the pool. If it has another number, the request fails with 409."}
        rejoin: {type: boolean, description: Accept a pool that was resized since this process first joined it.}
        name: {type: string, maxLength: 256, description: The name under which the worker gets its slots back.}
        address: {type: string, maxLength: 256, description: Where others reach the worker.}
        one: {type: boolean, description: "Ask for exactly one slot, instead of a share."}
        ttl: {type: string, default: 10s}
        holder: {type: string, maxLength: 256}
        release_on_exit: {type: boolean}
    Hold:
      type: object
      properties:
        hold: {type: string, description: "The ID for later requests. It is a secret. Only in the response that gives the hold."}
        valid_ms: {type: integer, description: "The hold is safe for this long, counted from when the caller sent this request."}
        token: {type: integer, description: The fencing token of a lock.}
        id: {type: string, description: The ID of an instance.}
        pool: {type: string, description: The pool of a worker.}
        key: {type: string}
        lease: {type: string}
        ttl_ms: {type: integer}
        witness: {type: string, nullable: true, description: The line for the socket of a witness.}
    Session:
      type: object
      properties:
        token: {type: string}
        id: {type: string}
        user: {type: string}
        data: {type: object}
        idle_ms: {type: integer}
        left_ms: {type: integer}
        lifetime_ms: {type: integer, description: 0 if the lifetime is unlimited.}
        created_at: {type: string, format: date-time}
        lease: {type: string}
        revision: {type: integer}
    CatalogRegistration:
      type: object
      description: Field names are case-insensitive. The maximum size is 512 KiB.
      required: [Node]
      properties:
        Node: {type: string, minLength: 1, maxLength: 120, example: rds}
        ID: {type: string, description: A UUID. An external node with this ID and another name is removed.}
        Address: {type: string, description: Required unless `SkipNodeUpdate` is set., example: 127.0.0.1}
        TaggedAddresses: {type: object, additionalProperties: {type: string}}
        NodeMeta: {type: object, additionalProperties: {type: string}}
        SkipNodeUpdate: {type: boolean, description: "An existing node keeps its ID, addresses and metadata."}
        Service:
          type: object
          description: Like a `Registration` without checks, but its name is in the field `Service`.
          required: [Service]
          properties: {Service: {type: string, example: db}}
        Check: {$ref: "#/components/schemas/CatalogCheck"}
        Checks: {type: array, maxItems: 256, items: {$ref: "#/components/schemas/CatalogCheck"}}
    CatalogCheck:
      type: object
      description: It replaces the node's check with the same ID. Without a `Status`, it is critical.
      properties:
        CheckID: {type: string, description: The default is `Name`.}
        Name: {type: string}
        ServiceID: {type: string, description: "Without it, the check counts for all instances of the node."}
        Status: {$ref: "#/components/schemas/Status"}
        Notes: {type: string}
        Output: {type: string}
        Definition: {type: object, description: "Fields such as `HTTP` and `Interval`. They are only stored and listed."}
    Registration:
      type: object
      description: Field names are case-insensitive. The maximum size is 512 KiB.
      required: [Name]
      additionalProperties: false
      properties:
        Name: {type: string, minLength: 1, maxLength: 120, example: web}
        ID: {type: string, description: Must be unique within this agent. It can contain slashes. The default is `Name`.}
        Address: {type: string, description: "Without it, the instance has the address of its node.", example: 127.0.0.1}
        Port: {type: integer, minimum: 0, maximum: 65535}
        Ports:
          type: array
          description: Exactly one must be the default. DNS and the libraries use it, unless `Port` is set.
          items: {type: object, required: [Name, Port], properties: {Name: {type: string}, Port: {type: integer}, Default: {type: boolean}}}
        SocketPath: {type: string}
        EnableTagOverride: {type: boolean, description: It is only stored and listed.}
        Locality: {type: object, description: It is only stored and listed., properties: {Region: {type: string}, Zone: {type: string}}}
        Token: {type: string, description: "It has no effect, and is not stored."}
        Tags: {type: array, items: {type: string}}
        Meta: {type: object, additionalProperties: {type: string}}
        TaggedAddresses:
          type: object
          additionalProperties: {type: object, properties: {Address: {type: string}, Port: {type: integer}}}
        Weights: {type: object, required: [Passing], properties: {Passing: {type: integer}, Warning: {type: integer}}}
        Check: {$ref: "#/components/schemas/Check"}
        Checks: {type: array, maxItems: 256, items: {$ref: "#/components/schemas/Check"}}
    Check:
      type: object
      description: >-
        A check must have exactly one of `HTTP`, `TCP`, `GRPC` and `TTL`. The first three also require `Interval`. They accept `Timeout`
        (10 s by default), `SuccessBeforePassing` and `FailuresBeforeCritical` (1 by default). A check is critical until it has passed,
        unless its `Status` is `passing`. Reports, `FailuresBeforeWarning`, `Status` and the HTTP status 429 can give the status
        `warning`. The output is stored only when the status changes. With `DeregisterCriticalServiceAfter`, the instance is deregistered
        at the first check after it has been critical for this long.
      additionalProperties: false
      properties:
        CheckID: {type: string, description: "The default is `service:ID`, or `service:ID:N` if there are several checks."}
        ID: {type: string, description: "The same as `CheckID`. For a separate check, the default is `Name`."}
        ServiceID: {type: string, description: The instance of a separate check.}
        Name: {type: string}
        Notes: {type: string}
        Status: {$ref: "#/components/schemas/Status"}
        HTTP: {type: string, example: "http://127.0.0.1:8080/health"}
        Method: {type: string}
        Header: {type: object, additionalProperties: {type: array, items: {type: string}}}
        Body: {type: string}
        TCP: {type: string, example: "127.0.0.1:8080"}
        TCPUseTLS: {type: boolean}
        GRPC: {type: string}
        GRPCUseTLS: {type: boolean}
        TLSServerName: {type: string}
        TLSSkipVerify: {type: boolean}
        TTL: {$ref: "#/components/schemas/Duration"}
        Interval: {$ref: "#/components/schemas/Duration"}
        Timeout: {$ref: "#/components/schemas/Duration"}
        SuccessBeforePassing: {type: integer, minimum: 0}
        DisableRedirects: {type: boolean, description: Count a redirect as a failure instead of following it.}
        OutputMaxSize: {type: integer, minimum: 0, description: "It lowers the limit of 4,096 bytes."}
        Token: {type: string, description: "It has no effect, and is not stored."}
        FailuresBeforeWarning: {type: integer, minimum: 0}
        FailuresBeforeCritical: {type: integer, minimum: 0}
        DeregisterCriticalServiceAfter: {$ref: "#/components/schemas/Duration"}
