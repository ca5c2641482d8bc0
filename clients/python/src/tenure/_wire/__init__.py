"""The messages of both APIs. They are in private pools, because other clients put the same names into the default one."""

import base64

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.internal.enum_type_wrapper import EnumTypeWrapper


def load(descriptors: str) -> dict[str, object]:
    """Returns the messages, enums and enum values of one file, by name."""
    pool = descriptor_pool.DescriptorPool()
    (source,) = descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(descriptors)).file
    file = pool.AddSerializedFile(source.SerializeToString())
    names: dict[str, object] = {}
    for name, message in file.message_types_by_name.items():
        names[name] = message_factory.GetMessageClass(message)
    for name, enum in file.enum_types_by_name.items():
        names[name] = EnumTypeWrapper(enum)
        names.update((value.name, value.number) for value in enum.values)
    return names
