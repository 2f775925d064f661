//! Looks up DNS SRV records (RFC 2782) at the name servers of `/etc/resolv.conf`. The C library's `getaddrinfo` cannot do that.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use simple_dns::rdata::{RData, SRV};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE, header_buffer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::connect::{connect_one, connect_udp};
use super::resolve::look_up;

const DNS_PORT: u16 = 53;
/// The C library uses no more name servers either.
const NAME_SERVERS_MAX: usize = 3;
/// The timeout for each name server, in the first and in the second round.
const ROUNDS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];

/// The name servers of this host. Without any, the C library asks the host itself.
pub(crate) fn system_name_servers() -> Vec<SocketAddr> {
    name_servers(&std::fs::read("/etc/resolv.conf").unwrap_or_default())
}

fn name_servers(resolv_conf: &[u8]) -> Vec<SocketAddr> {
    let (conf, _unknown_lines) = resolv_conf::Config::parse_with_errors(resolv_conf);
    let servers = conf.get_nameservers_or_local().into_iter().take(NAME_SERVERS_MAX);
    // These are addresses, which need no DNS. A link-local one has the name of its interface.
    let mut servers: Vec<_> = servers.filter_map(|server| look_up(&server.to_string()).ok()?.pop()).collect();
    servers.iter_mut().for_each(|server| server.set_port(DNS_PORT));
    servers
}

/// The servers that offer the service `name`, each as `host:port`, in the order in which to try them. Empty if DNS says that there
/// are none. `name` is absolute: search domains do not apply.
///
/// # Errors
/// What happened at each name server, if none has responded usefully.
pub(crate) async fn look_up_service(name: &str, name_servers: &[SocketAddr]) -> Result<Vec<String>, String> {
    let invalid = |_| format!("{name} is not a valid DNS name");
    let mut query = Packet::new_query(fastrand::u16(..));
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(Name::new(name).map_err(invalid)?, TYPE::SRV.into(), CLASS::IN.into(), false));
    let query = query.build_bytes_vec().map_err(invalid)?;
    let mut failures = Vec::new();
    for time_limit in ROUNDS {
        failures.clear();
        for &server in name_servers {
            match timeout(time_limit, ask(server, &query)).await {
                Ok(Ok(records)) => return Ok(in_order(records, &mut fastrand::Rng::new())),
                Ok(Err(error)) => failures.push(format!("name server {server}: {error}")),
                Err(_) => failures.push(format!("name server {server}: no response within {} s", time_limit.as_secs())),
            }
        }
    }
    Err(failures.join("; "))
}

async fn ask(server: SocketAddr, query: &[u8]) -> io::Result<Vec<SRV<'static>>> {
    let socket = connect_udp(server).await?;
    socket.send(query).await?;
    let mut response = vec![0; usize::from(u16::MAX)];
    let mut length = 0;
    while !is_response(&response[..length], query) {
        length = socket.recv(&mut response).await?;
    }
    // A truncated response may end within a record, so only its header is read.
    if header_buffer::has_flags(&response[..length], PacketFlag::TRUNCATION).unwrap_or_default() {
        let mut stream = connect_one(None, server).await?;
        let prefix = u16::try_from(query.len()).map_err(io::Error::other)?.to_be_bytes();
        stream.write_all(&[&prefix, query].concat()).await?;
        length = stream.read_u16().await?.into();
        stream.read_exact(&mut response[..length]).await?;
    }
    let packet = Packet::parse(&response[..length]).ok().filter(|_| is_response(&response[..length], query));
    let packet = packet.ok_or_else(|| io::Error::other("its response cannot be parsed"))?;
    if !matches!(packet.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(io::Error::other(format!("it responds with the error {:?}", packet.rcode())));
    }
    // The records have another name than the question if that is an alias (CNAME).
    let records = packet.answers.into_iter().filter_map(|answer| match answer.rdata {
        RData::SRV(record) if is_host_name(&record.target.to_string()) => Some(record.into_owned()),
        _ => None,
    });
    Ok(records.collect())
}

fn is_response(response: &[u8], query: &[u8]) -> bool {
    response.get(..2) == query.get(..2) && header_buffer::has_flags(response, PacketFlag::RESPONSE).unwrap_or_default()
}

/// False for the target `.`, which says that the service is not offered.
fn is_host_name(target: &str) -> bool {
    !target.is_empty() && target.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

/// The lowest priority comes first. Within a priority, the chance to come next is proportional to the weight.
fn in_order(records: Vec<SRV<'_>>, random: &mut fastrand::Rng) -> Vec<String> {
    // Each record draws an exponentially distributed waiting time, with its weight as the rate. Weight 0 has a very small chance.
    let mut draw = |record: &SRV<'_>| -(1.0 - random.f64()).ln() / f64::from(record.weight).max(0.001);
    let mut drawn: Vec<_> = records.into_iter().map(|record| (draw(&record), record)).collect();
    drawn.sort_by(|(a_time, a), (b_time, b)| a.priority.cmp(&b.priority).then(a_time.total_cmp(b_time)));
    drawn.into_iter().map(|(_, record)| format!("{}:{}", record.target, record.port)).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use simple_dns::ResourceRecord;
    use tokio::net::{TcpListener, UdpSocket};

    use super::*;

    /// Sockets for UDP and TCP with the same port on the loopback address.
    pub(crate) async fn udp_and_tcp() -> (UdpSocket, TcpListener, SocketAddr) {
        loop {
            let tcp = TcpListener::bind("127.0.0.1:0").await.expect("listens");
            let address = tcp.local_addr().expect("has one");
            if let Ok(udp) = UdpSocket::bind(address).await {
                return (udp, tcp, address);
            }
        }
    }

    pub(crate) fn record(priority: u16, weight: u16, target: &str, port: u16) -> SRV<'static> {
        SRV { priority, weight, port, target: Name::new_unchecked(target).into_owned() }
    }

    /// Starts a name server. `zone` has the records of a name, or `None` for a server failure.
    pub(crate) async fn name_server(zone: impl Fn(&str) -> Option<Vec<SRV<'static>>> + Send + 'static) -> SocketAddr {
        let (udp, tcp, address) = udp_and_tcp().await;
        let respond = move |query: &[u8]| {
            let mut packet = Packet::parse(query).expect("a query").into_reply();
            let name = packet.questions[0].qname.clone();
            let records = zone(&name.to_string());
            *packet.rcode_mut() = match &records {
                None => RCODE::ServerFailure,
                Some(records) if records.is_empty() => RCODE::NameError,
                Some(_) => RCODE::NoError,
            };
            let answer = |record| ResourceRecord::new(name.clone(), CLASS::IN, 60, RData::SRV(record));
            packet.answers = records.into_iter().flatten().map(answer).collect();
            packet.build_bytes_vec().expect("a response")
        };
        tokio::spawn(async move {
            let mut query = [0; 512];
            loop {
                tokio::select! {
                    Ok((length, from)) = udp.recv_from(&mut query) => {
                        let mut response = respond(&query[..length]);
                        if response.len() > 512 {
                            response.truncate(512);
                            response[2] |= 2;
                        }
                        udp.send_to(b"a stray datagram", from).await.expect("sent");
                        udp.send_to(&response, from).await.expect("sent");
                    }
                    Ok((mut stream, _)) = tcp.accept() => {
                        let length = stream.read_u16().await.expect("a length").into();
                        stream.read_exact(&mut query[..length]).await.expect("a query");
                        let response = respond(&query[..length]);
                        stream.write_u16(response.len().try_into().expect("short")).await.expect("sent");
                        stream.write_all(&response).await.expect("sent");
                    }
                }
            }
        });
        address
    }

    #[tokio::test]
    async fn records_come_from_the_first_name_server_that_works() {
        let broken = name_server(|_| None).await;
        let working = name_server(|name| {
            Some(match name {
                "_few._udp.test" => vec![record(2, 0, "b.test", 89), record(1, 0, "a.test", 88)],
                "_many._udp.test" => (0..40).rev().map(|n| record(n, 1, &format!("kdc{n}.test"), 88)).collect(),
                "_refused._udp.test" => vec![record(0, 0, ".", 0), record(0, 0, "new\nline.test", 88)],
                _ => Vec::new(),
            })
        })
        .await;
        let look_up = async |name| look_up_service(name, &[broken, working]).await.expect("a response");
        assert_eq!(look_up("_few._udp.test").await, ["a.test:88", "b.test:89"]);
        let many: Vec<_> = (0..40).map(|n| format!("kdc{n}.test:88")).collect();
        assert_eq!(look_up("_many._udp.test").await, many, "they do not fit into a datagram");
        assert_eq!(look_up("_refused._udp.test").await, [""; 0]);
        assert_eq!(look_up("_unknown._udp.test").await, [""; 0]);
        let failure = look_up_service("_few._udp.test", &[broken]).await.unwrap_err();
        assert_eq!(failure, format!("name server {broken}: it responds with the error ServerFailure"));
    }

    #[test]
    fn weights_share_the_load_within_a_priority() {
        let records = vec![record(1, 900, "backup", 88), record(0, 10, "light", 88), record(0, 30, "heavy", 88)];
        let mut random = fastrand::Rng::with_seed(1);
        let orders: Vec<_> = (0..1000).map(|_| in_order(records.clone(), &mut random)).collect();
        assert!(orders.iter().all(|order| order[2] == "backup:88"));
        let heavy = orders.iter().filter(|order| order[0] == "heavy:88").count();
        assert!((700..800).contains(&heavy), "{heavy}");
    }

    #[test]
    fn unknown_lines_of_resolv_conf_are_skipped() {
        let servers = name_servers(b"options new-option\nnameserver 127.0.0.53\nwhat\nnameserver ::1\n");
        assert_eq!(servers.iter().map(ToString::to_string).collect::<Vec<_>>(), ["127.0.0.53:53", "[::1]:53"]);
        assert_eq!(name_servers(b"nameserver fe80::1%1\n")[0].to_string(), "[fe80::1%1]:53");
    }
}
