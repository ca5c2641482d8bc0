//! Reads the bytes of a query, and writes those of a response within the size that the client accepts.

use std::{collections::HashMap, mem};

use hickory_proto::{
    ProtoError,
    op::{Edns, Header, HeaderCounts, MessageType, Metadata, Query, emit_message_parts},
    rr::{self, DNSClass, Name, RData, RecordType},
    serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder},
};

/// Every client accepts this much over UDP.
const UDP_BYTES_MIN: u16 = 512;

/// The size of a query over UDP that the agent announces with EDNS.
const UDP_BYTES_MAX: u16 = 8192;

/// A message can have 64 KiB. A resolver needs room for its own records, such as cookies. BIND would otherwise return no records at all.
const TCP_BYTES_MAX: u16 = 63 << 10;

/// The size of the shortest record.
const RECORD_BYTES_MIN: u16 = 16;

/// The question follows the header.
const HEADER_BYTES: usize = 12;

/// The type and the class of the question.
const QUESTION_FIELDS_BYTES: usize = 4;

/// The type, class, TTL and length of a record.
const RECORD_FIELDS_BYTES: usize = 10;

/// The record for EDNS, without options.
const EDNS_BYTES: usize = 11;

/// A compressed name has these bits, and the offset of an earlier name in the others.
const POINTER: u16 = 0xc000;

/// The flag TC in the third byte of the header.
const TRUNCATED: u8 = 0b10;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

pub(super) struct Request {
    pub(super) metadata: Metadata,
    /// `None` unless there is exactly one.
    pub(super) query: Option<Query>,
    pub(super) client_edns: Option<ClientEdns>,
    pub(super) is_malformed: bool,
    transport: Transport,
}

/// What a client says about itself with EDNS.
#[derive(Clone, Copy)]
pub(super) struct ClientEdns {
    pub(super) version: u8,
    udp_bytes: u16,
    accepts_dnssec: bool,
}

pub(super) struct Response {
    pub(super) metadata: Metadata,
    pub(super) answers: Vec<Record>,
    pub(super) authorities: Vec<Record>,
    pub(super) additionals: Vec<Record>,
}

/// Its TTL is 0, so nobody caches it.
pub(super) struct Record {
    pub(super) owner: Owner,
    pub(super) data: RData,
}

/// The name of a record.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Owner {
    Name(Name),
    /// The offset of an earlier name. The library compresses only 120 names, which would halve the records in a long answer.
    At(u16),
}

impl Owner {
    pub(super) const QUESTION: Owner = Owner::At(HEADER_BYTES as u16);
}

impl Request {
    /// `None` if the bytes are no query.
    pub(super) fn read(bytes: &[u8], transport: Transport) -> Option<Request> {
        let mut decoder = BinDecoder::new(bytes);
        let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
        if metadata.message_type != MessageType::Query {
            return None;
        }
        let mut request =
            Request { metadata, query: None, client_edns: None, is_malformed: false, transport };
        request.is_malformed = request.read_sections(&mut decoder, counts).is_none();
        Some(request)
    }

    /// Keeps what it has read before an error, because FORMERR without EDNS means that the server lacks EDNS (RFC 6891, section 7).
    fn read_sections(&mut self, decoder: &mut BinDecoder<'_>, counts: HeaderCounts) -> Option<()> {
        for _ in 0..counts.queries {
            let query = Query::read(decoder).ok()?;
            self.query = (counts.queries == 1).then_some(query);
        }
        let first_additional = usize::from(counts.answers) + usize::from(counts.authorities);
        for place in 0..first_additional + usize::from(counts.additionals) {
            if let Some(client_edns) = ClientEdns::read(decoder.clone(u16::try_from(decoder.index()).ok()?))
                && (self.client_edns.replace(client_edns).is_some() || place < first_additional)
            {
                return None;
            }
            rr::Record::read(decoder).ok()?;
        }
        Some(())
    }

    /// So many records never fit into the response. This limits how many are built.
    pub(super) fn record_count_max(&self) -> usize {
        (self.response_bytes_max() / RECORD_BYTES_MIN).into()
    }

    fn response_bytes_max(&self) -> u16 {
        match self.transport {
            Transport::Udp => self
                .client_edns
                .map_or(0, |client_edns| client_edns.udp_bytes)
                .clamp(UDP_BYTES_MIN, TCP_BYTES_MAX),
            Transport::Tcp => TCP_BYTES_MAX,
        }
    }
}

impl ClientEdns {
    /// `None` if the next record has another type than OPT.
    fn read(mut decoder: BinDecoder<'_>) -> Option<ClientEdns> {
        Name::read(&mut decoder).ok()?;
        RecordType::read(&mut decoder).ok().filter(|kind| *kind == RecordType::OPT)?;
        let udp_bytes = decoder.read_u16().ok()?.unverified();
        let [_, version, flags, _] = decoder.read_u32().ok()?.unverified().to_be_bytes();
        Some(ClientEdns { version, udp_bytes, accepts_dnssec: flags & 0x80 != 0 })
    }
}

impl Response {
    pub(super) fn to(request: &Request) -> Response {
        let metadata = Metadata::response_from_request(&request.metadata);
        Response { metadata, answers: Vec::new(), authorities: Vec::new(), additionals: Vec::new() }
    }

    /// If it is too large, metadata is left out first, and then answers. It never has the flag TC, because HAProxy discards such an answer
    /// and does not try TCP.
    pub(super) fn write(mut self, request: &Request) -> Option<Vec<u8>> {
        let is_text = |record: &Record| record.data.record_type() == RecordType::TXT;
        let mut texts: Vec<_>;
        (texts, self.additionals) = mem::take(&mut self.additionals).into_iter().partition(is_text);
        if self.answers.first().is_some_and(|first| first.data.record_type() == RecordType::SRV) {
            let count = self.answers.len();
            self.keep_services_that_fit(request)?;
            if self.answers.len() < count {
                texts.clear();
            }
        }
        let address_count = self.additionals.len();
        self.additionals.extend(texts);
        let mut bytes = self.write_what_fits(request)?;
        if bytes[2] & TRUNCATED != 0 && self.additionals.len() > address_count {
            self.additionals.truncate(address_count);
            bytes = self.write_what_fits(request)?;
        }
        bytes[2] &= !TRUNCATED;
        Some(bytes)
    }

    /// Keeps the SRV records that fit together with the addresses of their targets, and at least one.
    fn keep_services_that_fit(&mut self, request: &Request) -> Option<()> {
        let mut by_owner = HashMap::<_, Vec<_>>::new();
        for record in mem::take(&mut self.additionals) {
            by_owner.entry(record.owner.clone()).or_default().push(record);
        }
        // Targets are never compressed (RFC 2782), so this offset is exact.
        let mut end = HEADER_BYTES + name_bytes(&request.query.as_ref()?.name) + QUESTION_FIELDS_BYTES;
        let mut additional_bytes = EDNS_BYTES;
        for answer in mem::take(&mut self.answers) {
            let RData::SRV(service) = &answer.data else { break };
            end += answer.bytes_max()?;
            let mut addresses = by_owner.remove(&Owner::Name(service.target.clone())).unwrap_or_default();
            let offset = u16::try_from(end - name_bytes(&service.target)).ok().filter(|at| at & POINTER == 0);
            for address in &mut addresses {
                if let Some(offset) = offset {
                    address.owner = Owner::At(offset);
                }
                additional_bytes += address.bytes_max()?;
            }
            if end + additional_bytes > request.response_bytes_max().into() && !self.answers.is_empty() {
                break;
            }
            self.answers.push(answer);
            self.additionals.extend(addresses);
        }
        Some(())
    }

    fn write_what_fits(&self, request: &Request) -> Option<Vec<u8>> {
        let edns = request.client_edns.map(|client_edns| {
            let mut edns = Edns::new();
            edns.set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(client_edns.accepts_dnssec);
            edns
        });
        let mut bytes = Vec::with_capacity(UDP_BYTES_MIN.into());
        let mut encoder = BinEncoder::new(&mut bytes);
        encoder.set_max_size(request.response_bytes_max());
        emit_message_parts(
            &self.metadata,
            &mut request.query.iter(),
            &mut self.answers.iter(),
            &mut self.authorities.iter(),
            &mut self.additionals.iter(),
            edns.as_ref(),
            None,
            &mut encoder,
        )
        .ok()?;
        let length = encoder.offset();
        bytes.truncate(length);
        Some(bytes)
    }
}

impl Record {
    fn bytes_max(&self) -> Option<usize> {
        let owner_bytes = match &self.owner {
            Owner::Name(name) => name_bytes(name),
            Owner::At(offset) => size_of_val(offset),
        };
        Some(owner_bytes + RECORD_FIELDS_BYTES + self.data.to_bytes().ok()?.len())
    }
}

/// Its size without compression.
fn name_bytes(name: &Name) -> usize {
    name.iter().map(|label| 1 + label.len()).sum::<usize>() + 1
}

impl BinEncodable for Record {
    fn emit(&self, encoder: &mut BinEncoder<'_>) -> Result<(), ProtoError> {
        match &self.owner {
            Owner::Name(name) => name.emit(encoder)?,
            Owner::At(offset) => encoder.emit_u16(POINTER | offset)?,
        }
        self.data.record_type().emit(encoder)?;
        DNSClass::IN.emit(encoder)?;
        encoder.emit_u32(0)?;
        let place = encoder.place::<u16>()?;
        self.data.emit(encoder)?;
        let length = encoder.len_since_place(&place) as u16;
        place.replace(encoder, length)
    }
}
