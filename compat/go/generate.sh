#!/usr/bin/env bash
# Generates the package `services`: etcd's services for locks and elections, which etcd has only in the code of its server.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

options="module=tenure-compat,Metcd/lock.proto=tenure-compat/services,Metcd/election.proto=tenure-compat/services"
# etcd's Go client already has these types, and a program can have them only once.
options="$options,Metcd/header.proto=go.etcd.io/etcd/api/v3/etcdserverpb,Metcd/mvccpb.proto=go.etcd.io/etcd/api/v3/mvccpb"
./protoc.sh --go_out=. --go_opt="$options" --go-grpc_out=. --go-grpc_opt="$options" etcd/lock.proto etcd/election.proto
