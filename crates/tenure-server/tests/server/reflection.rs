//! gRPC's reflection, as `grpcurl` uses it.

use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::served::Served;

async fn ask(served: &Served, request: MessageRequest) -> Option<MessageResponse> {
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(request) };
    let mut client = ServerReflectionClient::new(served.channel());
    let mut responses = client.server_reflection_info(tokio_stream::once(request)).await.ok()?.into_inner();
    responses.message().await.ok()??.message_response
}

#[tokio::test]
async fn all_services_are_listed_and_described() {
    let served = Served::start().await;
    let listed = ask(&served, MessageRequest::ListServices(String::new())).await;
    let Some(MessageResponse::ListServicesResponse(list)) = listed else { panic!("{listed:?}") };
    let names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    for wanted in [
        "etcdserverpb.KV",
        "v3lockpb.Lock",
        "tenure.v1.Leases",
        "tenure.v1.Caches",
        "tenure.v1.Calls",
        "grpc.health.v1.Health",
    ] {
        assert!(names.iter().any(|name| name == wanted), "{wanted} is missing in {names:?}");
    }
    for name in names {
        let file = ask(&served, MessageRequest::FileContainingSymbol(name.clone())).await;
        assert!(matches!(file, Some(MessageResponse::FileDescriptorResponse(_))), "{name}: {file:?}");
    }
    assert_eq!(ask(&served, MessageRequest::FileContainingSymbol("no.Such".to_owned())).await, None);
}
