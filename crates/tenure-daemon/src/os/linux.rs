//! UDP replies and the peers of Unix sockets on Linux. A reply comes from the address to which the request was sent, because clients ignore
//! other replies.

#![expect(unsafe_code, reason = "std, rustix and socket2 have no functions for IP_PKTINFO and SO_PEERPIDFD")]

use std::{
    io::{self, IoSlice},
    mem,
    net::Ipv6Addr,
    os::fd::{AsRawFd, FromRawFd, OwnedFd},
};

use socket2::{MsgHdr, SockAddr, SockRef};
use tokio::{
    io::{Interest, unix::AsyncFd},
    net::{UdpSocket, UnixStream},
};

/// Who sent a datagram, and to which of our addresses.
pub(crate) struct Sender {
    address: SockAddr,
    control: Control,
    /// 0 if the socket has only one address.
    control_bytes: usize,
}

/// The only control message that the socket receives. Sent back, it sets the source address.
#[repr(C)]
struct Control {
    header: libc::cmsghdr,
    info: Info,
}

#[repr(C)]
union Info {
    v4: libc::in_pktinfo,
    /// An IPv6 socket uses it for IPv4 too.
    v6: libc::in6_pktinfo,
    /// With the padding of the message.
    bytes: [u8; 24],
}

pub(crate) fn report_destinations(socket: &std::net::UdpSocket) -> io::Result<()> {
    let address = socket.local_addr()?;
    if !address.ip().to_canonical().is_unspecified() {
        return Ok(());
    }
    let (level, option) = match address.is_ipv4() {
        true => (libc::IPPROTO_IP, libc::IP_PKTINFO),
        false => (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
    };
    let (on, size): (libc::c_int, _) = (1, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: the pointer and the size describe `on`.
    let result = unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const on).cast(), size) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

pub(crate) async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Sender)> {
    socket.async_io(Interest::READABLE | Interest::ERROR, || try_receive(socket, buffer)).await
}

fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Sender)> {
    // SAFETY: these structures contain only numbers and raw pointers, so zeros are valid.
    let (mut message, mut control): (libc::msghdr, Control) = unsafe { (mem::zeroed(), mem::zeroed()) };
    let mut data = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    message.msg_iov = &raw mut data;
    message.msg_iovlen = 1;
    message.msg_control = (&raw mut control).cast();
    message.msg_controllen = size_of::<Control>() as _;
    // SAFETY: each pointer in `message` is valid for its length during the call. The kernel writes the address and its length.
    let (length, address) = unsafe {
        SockAddr::try_init(|address, address_bytes| {
            message.msg_name = address.cast();
            message.msg_namelen = *address_bytes;
            let length = libc::recvmsg(socket.as_raw_fd(), &raw mut message, 0);
            *address_bytes = message.msg_namelen;
            usize::try_from(length).map_err(|_| io::Error::last_os_error())
        })
    }?;
    control.forget_interface();
    Ok((length, Sender { address, control, control_bytes: message.msg_controllen as _ }))
}

pub(crate) async fn reply(socket: &UdpSocket, bytes: &[u8], to: &Sender) -> io::Result<usize> {
    let send = || {
        // SAFETY: `Control` has no padding, and all its bytes are initialized.
        let control: &[u8; size_of::<Control>()] = unsafe { &*(&raw const to.control).cast() };
        let data = [IoSlice::new(bytes)];
        let message = MsgHdr::new().with_addr(&to.address).with_buffers(&data);
        SockRef::from(socket).sendmsg(&message.with_control(&control[..to.control_bytes]), 0)
    };
    socket.async_io(Interest::WRITABLE, send).await
}

impl Control {
    /// The route back to the sender can use another interface. Only a link-local address is bound to its interface.
    fn forget_interface(&mut self) {
        // SAFETY: all bytes are initialized, and any bytes are valid for each field.
        let v6 = Ipv6Addr::from(unsafe { self.info.v6.ipi6_addr.s6_addr });
        match self.header.cmsg_level {
            libc::IPPROTO_IP => self.info.v4.ipi_ifindex = 0,
            _ if v6.is_unicast_link_local() => {}
            _ => self.info.v6.ipi6_ifindex = 0,
        }
    }
}

/// A pidfd of the process that has connected. It becomes readable when that process has exited. Linux has this from version 6.5.
pub(crate) fn peer_process(stream: &UnixStream) -> io::Result<AsyncFd<OwnedFd>> {
    let mut number: libc::c_int = -1;
    let mut bytes = size_of_val(&number) as libc::socklen_t;
    // SAFETY: Both pointers are valid for writes, and `bytes` is the size of `number`. On success, nothing else owns the new descriptor,
    // and the `OwnedFd` keeps it open.
    unsafe {
        match libc::getsockopt(
            stream.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_PEERPIDFD,
            (&raw mut number).cast(),
            &raw mut bytes,
        ) {
            0 => Ok(AsyncFd::register_with_interest(OwnedFd::from_raw_fd(number), Interest::READABLE)?),
            _ => Err(io::Error::last_os_error()),
        }
    }
}
