//! Tests the filter of the packet socket on the real kernel.

use trilith_lab::command::sh;
use trilith_lab::network::Network;

use super::*;
use crate::netns::until;

/// A frame of zeros, except for these bytes.
fn frame(bytes: &[(usize, u8)]) -> Vec<u8> {
    let mut frame = vec![0; 100];
    for (place, value) in bytes {
        frame[*place] = *value;
    }
    frame
}

#[tokio::test]
#[ignore = "needs root"]
async fn the_filter_passes_only_incoming_requests() {
    let _network = Network::isolate().unwrap();
    // Without addresses, the kernel sends no solicitations of its own.
    sh("ip link add tap1 index 101 type veth peer name card index 102").unwrap();
    for link in ["tap1", "card"] {
        sh(&format!("ip link set {link} addrgenmode none")).unwrap();
        sh(&format!("ip link set {link} up")).unwrap();
    }
    until("the link", || sh("ip link").unwrap().matches("state UP").nth(1).map(drop));
    let (tap, card) = (open(101).unwrap().into_inner(), open(102).unwrap().into_inner());
    let four = |more: &[_]| frame(&[&[(12, 8), (14, 0x45), (23, 17), (37, 67)], more].concat());
    let six = |more: &[_]| frame(&[&[(12, 0x86), (13, 0xdd)], more].concat());
    let tagged = [&[0; 12][..], &[0x81, 0, 0, 5], &four(&[])[12..]].concat();
    let dropped = [
        four(&[(37, 68)]),
        four(&[(23, 6)]),
        four(&[(21, 1)]),
        four(&[(13, 6)]),
        six(&[(20, 17), (57, 53)]),
        six(&[(20, 58), (54, 135)]),
        tagged,
    ];
    let passed = [
        four(&[]),
        four(&[(14, 0x46), (37, 0), (41, 67)]),
        six(&[(20, 17), (56, 2), (57, 35)]),
        six(&[(20, 58), (54, 133)]),
    ];
    // A socket never receives its own frames, so another one sends the outgoing frame.
    open(101).unwrap().get_ref().send(&four(&[(99, 1)])).unwrap();
    for frame in &dropped {
        card.send(frame).unwrap();
    }
    for frame in passed {
        card.send(&frame).unwrap();
        let mut buffer = [0; 200];
        let length = until("a frame", || (&tap).read(&mut buffer).ok());
        assert_eq!(buffer[..length], frame);
    }
}
