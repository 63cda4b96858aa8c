//! Reads the state of a UPS from a server of Network UPS Tools (NUT) [own-nut-client].
//!
//! The client sends only `GET VAR`, which needs no login and changes nothing.

use super::kubernetes::endpoint::{self, LocalHost};
use futures::FutureExt as _;
use futures::future::select_ok;
use ichor_core::cluster::ups::{LOW_RUNTIME, RUNTIME, STATUS, UpsError, UpsReading, request};
use ichor_crds::UpsAddress;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Time limit for resolving the server's name. The connection and its requests together have the
/// same limit again.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a response, in bytes. NUT's own limit for a line is 512 bytes.
const LINE_BYTES_MAX: u64 = 1024;

/// Reads the state of a UPS on a new connection.
pub async fn read(ups: &UpsAddress, allow_local_addresses: bool) -> Result<UpsReading, UpsError> {
    let resolved = timeout(
        TIMEOUT,
        endpoint::resolve(ups.host(), allow_local_addresses),
    )
    .await;
    let addresses = match resolved {
        Ok(Ok(addresses)) => addresses,
        Ok(Err(error)) if is_local(&error) => return Err(UpsError::LocalAddress),
        Ok(Err(_)) | Err(_) => return Err(UpsError::UnknownHost),
    };
    // Connect to all addresses of the name at once. The server may listen on only one of them, and
    // packets to the others may be dropped.
    let attempts: Vec<_> = addresses
        .map(|address| TcpStream::connect((address.ip(), ups.port())).boxed())
        .collect();
    let conversation = async {
        let (stream, _) = select_ok(attempts).await?;
        let mut stream = BufReader::new(stream);
        let status = get_variable(&mut stream, ups, STATUS).await?;
        let runtime = get_variable(&mut stream, ups, RUNTIME).await;
        let low_runtime = get_variable(&mut stream, ups, LOW_RUNTIME).await;
        io::Result::Ok(UpsReading::parse(
            &status,
            &runtime.unwrap_or_default(),
            &low_runtime.unwrap_or_default(),
        ))
    };
    match timeout(TIMEOUT, conversation).await {
        Ok(Ok(reading)) => reading,
        Ok(Err(_)) | Err(_) => Err(UpsError::Unreachable),
    }
}

/// Requests one variable of the UPS, and returns the line of the response.
async fn get_variable(
    stream: &mut BufReader<TcpStream>,
    ups: &UpsAddress,
    variable: &str,
) -> io::Result<String> {
    let command = request(ups.name(), variable);
    stream.write_all(command.as_bytes()).await?;
    let mut line = Vec::new();
    if stream
        .take(LINE_BYTES_MAX)
        .read_until(b'\n', &mut line)
        .await?
        == 0
    {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(String::from_utf8_lossy(&line).into_owned())
}

/// Whether a name was rejected because it resolves to a local address.
fn is_local(error: &io::Error) -> bool {
    let cause = error.get_ref();
    cause.is_some_and(<dyn std::error::Error + Send + Sync>::is::<LocalHost>)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    /// [no-local-addresses]
    #[tokio::test]
    async fn a_local_server_is_read_only_if_allowed_and_an_endless_line_is_cut() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let ups: UpsAddress = format!("rack@localhost:{port}").parse().expect("a UPS");
        assert_eq!(read(&ups, false).await, Err(UpsError::LocalAddress));
        let babble = async {
            let (mut stream, _) = listener.accept().await.expect("a client");
            while stream.write_all(&[0xff; 4096]).await.is_ok() {}
        };
        let (result, ()) = tokio::join!(read(&ups, true), babble);
        assert_eq!(result, Err(UpsError::NotNut));
    }
}
