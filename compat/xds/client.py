"""A gRPC client for compat/programs/test_grpc_xds.py. It knows nothing of Tenure. compat/xds/client is the same program in Go, and
describes its HTTP interface. Python's gRPC uses the C core, as those of C++, Ruby and PHP do."""

import asyncio
import functools
import sys

import grpc


@functools.cache
def channel(service):
    return grpc.aio.insecure_channel(f"xds:///{service}")


async def respond(reader, writer):
    _, service, method, *count = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode().split("/")
    call = channel(service).unary_unary(f"/Backend/{method}")
    try:
        responses = await asyncio.gather(*(call(b"") for _ in range(int(count[0]) if count else 1)))
        # A short StringValue has two bytes before its text.
        status, text = "200 OK", responses[0][2:].decode()
    except grpc.RpcError as error:
        status, text = "502 Bad Gateway", f"{error.code().value[0]} {error.details()}"
    writer.write(f"HTTP/1.0 {status}\r\n\r\n{text}".encode())
    writer.close()


async def main():
    server = await asyncio.start_server(respond, "127.0.0.1", int(sys.argv[1]))
    await server.serve_forever()


asyncio.run(main())
