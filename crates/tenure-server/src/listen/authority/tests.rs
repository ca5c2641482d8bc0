//! Tests with header blocks as clients send them, split at any position.

use super::fuzzed::read;
use super::*;

const CONTINUATION_END: (u8, u8) = (CONTINUATION, END_HEADERS);

fn frame((kind, flags): (u8, u8), payload: &[u8]) -> Vec<u8> {
    let head = Head { payload_bytes: payload.len(), kind, flags, stream: [0, 0, 0, 1] };
    [&head.write(), payload].concat()
}

fn headers(flags: u8, payload: &[u8]) -> Vec<u8> {
    frame((HEADERS, flags), payload)
}

/// Checks that `frames` are read as `wanted`, wherever they are split, and whatever comes before and after them.
fn check(frames: &[u8], wanted: &[u8]) {
    let data = frame((0, END_STREAM), b"\0\0\0\0\x03\x0a\x01a");
    let wire = [&PREFACE[..], &frame((4, 0), &[]), frames, &data, frames].concat();
    let wanted = [&PREFACE[..], &frame((4, 0), &[]), wanted, &data, wanted].concat();
    for cut in [1, 2, 7, 9, 24, 33, 40, 100, 150, wire.len()] {
        assert!(read(&wire, cut) == wanted, "cut every {cut} bytes");
    }
}

/// `:authority` by its index in the static table. The value is added to the dynamic table.
const INDEXED: &[u8] = &[0x41];
/// `#initially=[127.0.0.1:57435]` as etcd's Go client 3.5.0 sends it.
const INITIALLY: &[u8] = &[
    0x97, 0xff, 0xa3, 0x54, 0x64, 0x98, 0x74, 0x51, 0xea, 0x0f, 0xfd, 0x84, 0x4e, 0xae, 0x05, 0xc0, 0xb8,
    0x6e, 0x36, 0xeb, 0x4c, 0xb7, 0xff, 0xcf,
];
/// 28 zeros, which is the decoded length: 140 bits, and four bits of padding.
const ZEROS: &[u8] = &[0x92, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x0f];
const METHOD: &[u8] = &[0x83];
const SCHEME: &[u8] = &[0x86];

#[test]
fn the_authority_of_the_go_client_is_replaced_by_one_of_the_same_length() {
    assert_eq!(huffman::decode(&INITIALLY[1..]).as_deref(), Some(&b"#initially=[127.0.0.1:57435]"[..]));
    assert_eq!(huffman::decode(&ZEROS[1..]), Some(vec![b'0'; 28]));
    let block = |value| [METHOD, SCHEME, INDEXED, value, SCHEME].concat();
    check(&headers(END_HEADERS, &block(INITIALLY)), &headers(END_HEADERS, &block(ZEROS)));
    let flags = END_HEADERS | END_STREAM;
    check(&headers(flags, &block(INITIALLY)), &headers(flags, &block(ZEROS)));
}

#[test]
fn names_and_values_are_found_however_they_are_written() {
    let path = b"\x0b/lease.sock";
    let zeros = &[0x87, 0, 0, 0, 0, 0, 0, 0x01][..];
    let name = b"\x0a:authority";
    let huffman_name = &[0x88, 0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f][..];
    assert_eq!(huffman::decode(&huffman_name[1..]).as_deref(), Some(&name[1..]));
    for field in
        [INDEXED, &[0x01], &[0x11], &[&[0x40], &name[..]].concat(), &[&[0x00], huffman_name].concat()]
    {
        // An update of the table's size comes first, and another literal field with a long name follows.
        let block = |value| [&[0x3f, 0xe1, 0x1f], METHOD, field, value, b"\x40\x03key\x05value"].concat();
        check(&headers(END_HEADERS, &block(path)), &headers(END_HEADERS, &block(zeros)));
    }
    // 300 characters, so the length needs two more bytes before and after.
    let long = [&[0x7f, 0xad, 0x01], &[b'#'; 300][..]].concat();
    let mut zeros = vec![0xff, 0x3d];
    zeros.resize(2 + 188, 0);
    *zeros.last_mut().expect("it is long") = 0x0f;
    check(
        &headers(END_HEADERS, &[INDEXED, &long].concat()),
        &headers(END_HEADERS, &[INDEXED, &zeros].concat()),
    );
}

#[test]
fn a_block_in_several_frames_becomes_one_without_padding() {
    let block = [METHOD, INDEXED, INITIALLY, SCHEME].concat();
    let repaired = [METHOD, INDEXED, ZEROS, SCHEME].concat();
    let priority = [0, 0, 0, 0, 15];
    let padded = |fragment: &[u8]| [&[3], &priority[..], fragment, &[0, 0, 0]].concat();
    let wanted = headers(PRIORITY | END_HEADERS, &[&priority[..], &repaired].concat());
    check(&headers(PADDED | PRIORITY | END_HEADERS, &padded(&block)), &wanted);
    for at in [0, 1, 2, 3, 10, block.len()] {
        let (first, second) = block.split_at(at);
        let frames = [
            headers(PADDED | PRIORITY, &padded(first)),
            frame((CONTINUATION, 0), &[]),
            frame(CONTINUATION_END, second),
        ];
        check(&frames.concat(), &wanted);
    }
}

#[test]
fn everything_else_passes_unchanged() {
    let bad = [INDEXED, INITIALLY].concat();
    for payload in [
        // A valid value, only references to the table, and an empty value.
        &b"\x83\x41\x09localhost\x86"[..],
        &[0x83, 0x86, 0xbe, 0xbf],
        &[0x41, 0x00],
        &[],
        // Invalid HPACK: truncated, with wrong padding, or with a number that does not end.
        &bad[..20],
        &[&bad[..], &[0x41, 0x05, 0]].concat(),
        &[0x41, 0x81, 0x00],
        &[0x41, 0x85, 0xff, 0xff, 0xff, 0xff, 0xff],
        &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    ] {
        let frames = headers(END_HEADERS, payload);
        check(&frames, &frames);
    }
    let no_room_for_padding = headers(PADDED | END_HEADERS, &[9, 1]);
    check(&no_room_for_padding, &no_room_for_padding);
    let interrupted =
        [headers(0, &bad[..5]), frame((6, 0), &[0; 8]), frame(CONTINUATION_END, &bad[5..])].concat();
    check(&interrupted, &interrupted);
    let large = [&bad[..], &[0x86; BLOCK_BYTES_MAX]].concat();
    check(&headers(END_HEADERS, &large), &headers(END_HEADERS, &large));
    let long = [headers(0, &bad), frame(CONTINUATION_END, &[0x86; BLOCK_BYTES_MAX - 20])].concat();
    check(&long, &long);
    for other in [&b"GET / HTTP/1.1\r\nHost: #x\r\n\r\n"[..], b"PRI * HT", b""] {
        assert_eq!(read(other, 3), other);
    }
}
