//! Reads the methods, messages and enums of the API from its protobuf descriptors, for the request generator.

use std::{collections::HashMap, sync::LazyLock};

use prost::Message as _;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use tenure_server::fuzzing::json_paths;
use tonic_reflection::pb::{v1, v1alpha};

pub static SCHEMA: LazyLock<Schema> = LazyLock::new(Schema::read);

/// The keys are full names, such as `.etcdserverpb.PutRequest`.
#[derive(Default)]
pub struct Schema {
    pub messages: HashMap<String, DescriptorProto>,
    pub enums: HashMap<String, EnumDescriptorProto>,
    methods: Vec<Method>,
}

pub struct Method {
    pub path: String,
    pub json_paths: Vec<&'static str>,
    pub request: String,
    pub has_request_stream: bool,
}

impl Method {
    pub fn can_lock_out(&self) -> bool {
        self.path.starts_with("/etcdserverpb.Auth/") || self.path.starts_with("/etcdserverpb.Cluster/")
    }
}

impl Schema {
    fn read() -> Schema {
        let mut schema = Schema::default();
        let sets = [tenure_proto::FILE_DESCRIPTOR_SET, v1::FILE_DESCRIPTOR_SET, v1alpha::FILE_DESCRIPTOR_SET];
        for file in sets.into_iter().flat_map(|set| FileDescriptorSet::decode(set).expect("descriptors").file)
        {
            schema.add(&format!(".{}", file.package()), &file.message_type, &file.enum_type);
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    schema.methods.push(Method {
                        json_paths: json_paths(&path),
                        path,
                        request: method.input_type().to_owned(),
                        has_request_stream: method.client_streaming(),
                    });
                }
            }
        }
        schema
    }

    fn add(&mut self, scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) {
        self.enums.extend(enums.iter().map(|one| (format!("{scope}.{}", one.name()), one.clone())));
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type, &message.enum_type);
            self.messages.insert(name, message.clone());
        }
    }

    pub fn request_of(&self, path: &str) -> &str {
        &self.methods.iter().find(|method| method.path == path).expect("the method exists").request
    }

    /// Each method with `false` for gRPC, and with `true` if the gateway has it.
    pub fn ways(&self) -> impl Iterator<Item = (&Method, bool)> {
        let both = self.methods.iter().flat_map(|method| [(method, false), (method, true)]);
        both.filter(|(method, is_json)| !is_json || !method.json_paths.is_empty())
    }
}
