//! Answers a datagram from the address at which it arrived. A socket that listens on all addresses
//! would otherwise choose one by its routes, and clients drop such an answer.

use std::io;
use std::mem::zeroed;
use std::os::fd::AsRawFd;

use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Room for one control message with an address, aligned as its header.
type Control = [u64; 8];

/// Both ends of a datagram, as the system describes them (`ip(7)`, `ipv6(7)`).
pub(super) struct Ends {
    client: libc::sockaddr_storage,
    client_bytes: libc::socklen_t,
    control: Control,
    control_bytes: usize,
}

/// Has the system report the address at which each datagram arrives.
pub(super) fn note_destinations(socket: &UdpSocket) -> io::Result<()> {
    let (level, option) = match socket.local_addr()?.is_ipv4() {
        true => (libc::IPPROTO_IP, libc::IP_PKTINFO),
        false => (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
    };
    let on: libc::c_int = 1;
    // SAFETY: the descriptor is open, and the system reads only the bytes of `on`.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            option,
            (&raw const on).cast(),
            size_of_val(&on) as _,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

impl Ends {
    /// The result points into `self` and `part`.
    fn header(&mut self, part: &mut libc::iovec) -> libc::msghdr {
        // SAFETY: zeros are a valid header.
        let mut header: libc::msghdr = unsafe { zeroed() };
        (header.msg_name, header.msg_namelen) = ((&raw mut self.client).cast(), self.client_bytes);
        (header.msg_iov, header.msg_iovlen) = (part, 1);
        if self.control_bytes > 0 {
            (header.msg_control, header.msg_controllen) =
                (self.control.as_mut_ptr().cast(), self.control_bytes as _);
        }
        header
    }
}

fn length(result: isize) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

/// Fails with `WouldBlock` if no datagram waits.
pub(super) fn try_receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, Ends)> {
    let attempt = || {
        // SAFETY: zeros are a valid address.
        let client = unsafe { zeroed() };
        let mut ends = Ends {
            client,
            client_bytes: size_of_val(&client) as _,
            control: Control::default(),
            control_bytes: size_of::<Control>(),
        };
        let mut part = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
        let mut header = ends.header(&mut part);
        // SAFETY: the header describes buffers that outlive the call.
        let bytes = length(unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut header, 0) })?;
        // SAFETY: the system has written whole control messages into `ends.control`.
        unsafe { forget_interface(&header) };
        (ends.client_bytes, ends.control_bytes) = (header.msg_namelen, header.msg_controllen as _);
        Ok((bytes, ends))
    };
    socket.try_io(Interest::READABLE, attempt)
}

/// Lets the routes choose the interface of the answer. Only its source address is fixed.
///
/// # Safety
/// The header must come from `recvmsg`.
unsafe fn forget_interface(header: &libc::msghdr) {
    // SAFETY: the level and type of a message give the type of its data.
    unsafe {
        let message = libc::CMSG_FIRSTHDR(header);
        match message.as_ref().map(|it| (it.cmsg_level, it.cmsg_type)) {
            Some((libc::IPPROTO_IP, libc::IP_PKTINFO)) => {
                (*libc::CMSG_DATA(message).cast::<libc::in_pktinfo>()).ipi_ifindex = 0;
            }
            Some((libc::IPPROTO_IPV6, libc::IPV6_PKTINFO)) => {
                (*libc::CMSG_DATA(message).cast::<libc::in6_pktinfo>()).ipi6_ifindex = 0;
            }
            _ => {}
        }
    }
}

pub(super) async fn answer(socket: &UdpSocket, bytes: &[u8], mut ends: Ends) -> io::Result<usize> {
    let attempt = || {
        let mut part =
            libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        let header = ends.header(&mut part);
        // SAFETY: the header describes buffers that outlive the call, which only reads them.
        length(unsafe { libc::sendmsg(socket.as_raw_fd(), &raw const header, 0) })
    };
    socket.async_io(Interest::WRITABLE, attempt).await
}
