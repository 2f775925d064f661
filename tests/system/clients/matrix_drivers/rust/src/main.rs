//! The driver for the crate zookeeper-client. ../../README.md has the line protocol.

use std::fs::read_to_string;
use std::time::Duration;

use zookeeper_client::{Acls, Client, CreateMode, Error, MultiWriteError, OneshotWatcher, SessionState, TlsOptions};

async fn connect(args: &[String]) -> anyhow::Result<Client> {
    let connector = Client::connector().with_session_timeout(Duration::from_millis(args[2].parse()?));
    let Some(directory) = args.get(3) else { return Ok(connector.connect(&args[1]).await?) };
    let (ca, pem) =
        (read_to_string(format!("{directory}/ca.pem"))?, read_to_string(format!("{directory}/client.pem"))?);
    let tls = TlsOptions::new().with_pem_ca(&ca)?.with_pem_identity(&pem, &pem)?;
    Ok(connector.with_tls(tls).secure_connect(&args[1]).await?)
}

fn report(watcher: OneshotWatcher) {
    tokio::spawn(async {
        let event = watcher.changed().await;
        println!("fired {}", event.path);
    });
}

/// The client sends a request when its future is created.
async fn pipeline<T, F: Future<Output = Result<T, Error>>>(count: usize, send: impl Fn() -> F) -> Result<(), Error> {
    for response in (0..count).map(|_| send()).collect::<Vec<_>>() {
        response.await?;
    }
    Ok(())
}

async fn execute(client: &Client, command: &str, path: &str, data: &[u8], count: usize) -> Result<usize, Error> {
    let mode = if command == "ephemeral" { CreateMode::Ephemeral } else { CreateMode::Persistent };
    let options = mode.with_acls(Acls::anyone_all());
    match command {
        "create" | "ephemeral" => _ = client.create(path, data, &options).await?,
        "multi" => {
            let mut multi = client.new_multi_writer();
            multi.add_create(path, data, &options)?;
            multi.commit().await.map_err(|error| match error {
                MultiWriteError::RequestFailed { source } | MultiWriteError::OperationFailed { source, .. } => source,
            })?;
        }
        "set" => _ = client.set_data(path, data, None).await?,
        "get" => {
            let (value, _, watcher) = client.get_and_watch_data(path).await?;
            report(watcher);
            return Ok(value.len());
        }
        "exists" => report(client.check_and_watch_stat(path).await?.1),
        "reads" => pipeline(count, || client.get_data(path)).await?,
        "writes" => pipeline(count, || client.set_data(path, data, None)).await?,
        _ => return Err(Error::Unimplemented),
    }
    Ok(0)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let client = connect(&std::env::args().collect::<Vec<_>>()).await?;
    let mut states = client.state_watcher();
    tokio::spawn(async move {
        // Quick changes are merged, so even a change to "connected" means that the connection was lost.
        let mut state = SessionState::SyncConnected;
        while !state.is_terminated() {
            state = states.changed().await;
            println!("disconnected");
        }
    });
    println!("ok");
    for line in std::io::stdin().lines() {
        let line = line? + " 0 0";
        let words: Vec<_> = line.split(' ').collect();
        match execute(&client, words[0], words[1], &vec![0; words[2].parse()?], words[3].parse()?).await {
            Ok(size) => println!("ok {size}"),
            Err(Error::ConnectionLoss) => println!("error -4"),
            Err(Error::BadArguments(_)) => println!("error -8"),
            Err(Error::NodeExists) => println!("error -110"),
            Err(error) => println!("error {error}"),
        }
    }
    Ok(())
}
