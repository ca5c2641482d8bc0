//go:build xds

// Registers the scheme xds. The build tag lets `go vet` check the rest of the program without compiling this large package.

package main

import _ "google.golang.org/grpc/xds"
