//! For the fuzz targets: decodes what arrives on connections between members.

use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use prost::Message as _;
use tenure_proto::peer as pb;
use tenure_replica::Input;
use tenure_replica::message::Message;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;

use super::hello::{ANSWER_BYTES_MAX, HELLO_BYTES_MAX, Me, member_from_pb, member_to_pb};
use super::{accept, frame};

/// What a caller sent until the connection broke or the data ended.
#[derive(Debug, PartialEq)]
pub struct Called {
    hello: Option<Result<pb::Purpose, String>>,
    messages: Vec<Message>,
    broken: bool,
}

/// The answers to a call. Lists of members are converted as for a joining member.
#[derive(Debug, PartialEq)]
pub struct Answered {
    answers: Vec<pb::answer::Answer>,
    members: Vec<Member>,
    broken: bool,
}

/// Appends a frame.
pub fn frame(out: &mut Vec<u8>, body: &[u8]) {
    frame::put(out, body);
}

/// Decodes a caller's data, `piece` bytes at a time.
pub fn called(stream: &[u8], piece: usize) -> Called {
    let me = Me {
        cluster: 7,
        member: MemberId(1),
        incarnation: 1,
        life: 1,
        peer_urls: vec!["http://a:1".to_owned()],
        seed_urls: Vec::new(),
        heartbeat: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
        snapshot_stall_max: Duration::from_secs(30),
        round_trip_every: Duration::MAX,
        tls: None,
        entry_format: tenure_replica::formats::NEWEST,
        holds_formats: false,
    };
    let mut said = Called { hello: None, messages: Vec::new(), broken: false };
    let mut long = frame::Pieces::default();
    said.broken = !pieces(stream, piece, |arrived| {
        if said.hello.is_none() {
            let Some(body) = frame::take(arrived, HELLO_BYTES_MAX).ok()? else { return Some(()) };
            said.hello = Some(me.validate(&pb::Hello::decode(body).ok()?));
        }
        let before = arrived.len();
        let (inputs, bytes) = accept::decode(MemberId(2), &mut long, arrived).ok()?;
        assert_eq!(bytes, before - arrived.len(), "the bytes of messages are what the inbox is charged for");
        said.messages.extend(inputs.into_iter().map(|input| match input {
            Input::Peer { from: MemberId(2), message } => message,
            _ => unreachable!("only messages come this way, and of who sent them"),
        }));
        Some(())
    });
    if said.broken {
        // How many messages come before the broken one depends on how the stream is split.
        said.messages.clear();
    }
    said
}

/// Decodes the answers to a call, `piece` bytes at a time.
pub fn answered(stream: &[u8], piece: usize) -> Answered {
    let mut said = Answered { answers: Vec::new(), members: Vec::new(), broken: false };
    said.broken = !pieces(stream, piece, |arrived| {
        while let Some(body) = frame::take(arrived, ANSWER_BYTES_MAX).ok()? {
            let answer = pb::Answer::decode(body).ok()?.answer?;
            if let pb::answer::Answer::Members(members) = &answer {
                for member in &members.members {
                    let taken = member_from_pb(member.clone());
                    assert_eq!(member_to_pb(&taken), *member, "a member is told on as it was told");
                    said.members.push(taken);
                }
            }
            said.answers.push(answer);
        }
        Some(())
    });
    said
}

/// False if the stream is broken.
fn pieces(mut stream: &[u8], piece: usize, mut take: impl FnMut(&mut BytesMut) -> Option<()>) -> bool {
    let mut arrived = BytesMut::new();
    while stream.has_remaining() {
        let (now, later) = stream.split_at(piece.min(stream.len()));
        arrived.extend_from_slice(now);
        stream = later;
        if take(&mut arrived).is_none() {
            return false;
        }
    }
    true
}
