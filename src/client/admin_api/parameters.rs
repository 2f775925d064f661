//! The parameters of requests: their text in a query or a form, in both directions.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use clap::ValueEnum;
use zkd_core::config::{parse_duration, znode_path};
use zkd_core::database::pipeline::TraceKind;
use zkd_core::operations::member_entry::parse_id;
use zkd_core::wire::ids::{SessionId, Sid, Zxid};

use super::sessions::{SessionOrder, parse_session_id};

/// Names and values.
pub type Parameters = Vec<(String, String)>;

/// A value of a parameter.
pub trait Parameter: Sized {
    /// The value of a missing parameter, unless it is required.
    const DEFAULT: Option<Self> = None;
    fn parse(text: &str) -> Result<Self, String>;
    /// `None` leaves the parameter out.
    fn text(&self) -> Option<String>;
}

/// The value of the parameter `name`.
pub fn read<T: Parameter>(all: &Parameters, name: &str) -> Result<T, String> {
    let mut values = all.iter().filter(|(key, _)| key == name);
    match (values.next(), values.next()) {
        (None, _) => T::DEFAULT.ok_or_else(|| format!("the parameter {name} is missing")),
        (Some((_, text)), None) => T::parse(text).map_err(|why| format!("{name}={text}: {why}")),
        (Some(_), Some(_)) => Err(format!("the parameter {name} is repeated")),
    }
}

/// A number from 1 to `MAX`.
#[derive(Clone, Copy, Debug)]
pub struct UpTo<const MAX: u64>(pub u64);

/// The valid path of a znode.
#[derive(Clone, Debug)]
pub struct ZnodePath(pub String);

/// An IP address, and perhaps a port.
pub type ClientFilter = (IpAddr, Option<u16>);

macro_rules! parameters {
    ($($type:ty: |$text:ident| $parse:expr, |$value:pat_param| $print:expr;)*) => {$(
        impl Parameter for $type {
            fn parse($text: &str) -> Result<Self, String> {
                Ok($parse)
            }

            fn text(&self) -> Option<String> {
                let $value = self;
                Some($print.to_string())
            }
        }
    )*};
}

parameters! {
    String: |text| text.to_owned(), |text| text;
    u64: |text| text.trim().parse().or(Err("expected a whole number"))?, |number| number;
    Sid: |text| parse_id(text)?, |Sid(id)| id;
    Zxid: |text| text.trim().parse().or(Err("expected a zxid such as 0x100000003"))?, |zxid| zxid;
    SessionId: |text| parse_session_id(text)?, |id| id;
    ZnodePath:
        |text| znode_path(text).map(Self).map_err(|error| error.to_string())?,
        |Self(path)| path;
    Duration:
        |text| parse_duration(text).filter(|it| it.as_secs() <= 86_400).ok_or("expected a duration of at most 24h, such as 30s")?,
        |duration| format!("{}ms", duration.as_millis());
    SessionOrder:
        |text| Self::from_str(text, true).or(Err("expected rate, age, ephemerals, watches or id"))?,
        |order| format!("{order:?}").to_lowercase();
    TraceKind:
        |text| serde_json::from_value(text.trim().into()).or(Err("expected read, write or notification"))?,
        |kind| format!("{kind:?}").to_lowercase();
    ClientFilter:
        |text| match text.parse::<SocketAddr>() {
            Ok(address) => (address.ip(), Some(address.port())),
            Err(_) => (text.trim().parse().or(Err("expected an IP address, with or without a port"))?, None),
        },
        |(ip, port)| port.map_or_else(|| ip.to_string(), |port| SocketAddr::new(*ip, port).to_string());
}

impl Parameter for bool {
    const DEFAULT: Option<Self> = Some(false);

    fn parse(text: &str) -> Result<Self, String> {
        match &*text.to_ascii_lowercase() {
            "false" | "0" => Ok(false),
            "" | "true" | "1" => Ok(true),
            _ => Err("expected true or false".to_owned()),
        }
    }

    fn text(&self) -> Option<String> {
        self.then(|| "true".to_owned())
    }
}

impl<const MAX: u64> Parameter for UpTo<MAX> {
    fn parse(text: &str) -> Result<Self, String> {
        let number = u64::parse(text).ok().filter(|number| (1..=MAX).contains(number));
        number.map(Self).ok_or_else(|| format!("expected a whole number from 1 to {MAX}"))
    }

    fn text(&self) -> Option<String> {
        self.0.text()
    }
}

impl<T: Parameter> Parameter for Option<T> {
    const DEFAULT: Option<Self> = Some(None);

    fn parse(text: &str) -> Result<Self, String> {
        T::parse(text).map(Some)
    }

    fn text(&self) -> Option<String> {
        self.as_ref()?.text()
    }
}

impl<T: Parameter> Parameter for Vec<T> {
    const DEFAULT: Option<Self> = Some(Vec::new());

    fn parse(text: &str) -> Result<Self, String> {
        text.split(',').map(T::parse).collect()
    }

    fn text(&self) -> Option<String> {
        self.iter().filter_map(T::text).reduce(|list, item| list + "," + &item)
    }
}
