//! Times the lag of the members that cannot measure it: Apache servers, and those under an Apache leader.

use std::time::{Duration, Instant};

use tokio::time::sleep;
use zkd_core::metrics::Warning;
use zkd_core::time::Millis;

use super::ask::ask;
use super::{MemberInfo, Route};
use crate::admin_api::http_client::Connector;

/// A longer lag is reported. It is half of the shortest session timeout with the usual `tickTime`, as on a member that measures it.
const HARMLESS_LAG: Duration = Duration::from_secs(2);
/// The first pause between two queries. It doubles, so that a member that keeps up delays the result very little.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// Asks a member until it has the txn `zxid`, which the leader had at `seen_at`, and notes in `info` how long that has taken.
pub(super) async fn time_catch_up(
    connector: &Connector,
    route: &Route,
    zxid: u64,
    seen_at: Instant,
    info: &mut MemberInfo,
) {
    let mut pause = FIRST_PAUSE;
    loop {
        // It was behind at least until it is asked, however long its response takes.
        let lag = seen_at.elapsed();
        let Ok(reached) = ask(connector, route, "").await else { return };
        let has_caught_up = reached.info.zxid() >= zxid;
        if has_caught_up || lag > HARMLESS_LAG {
            let lag = Millis::from_duration(lag);
            info.lag_ms = Some(lag.0);
            if !has_caught_up {
                info.warn(&Warning::Lags { lag });
            }
            return;
        }
        sleep(pause).await;
        pause = (2 * pause).min(PAUSE_MAX);
    }
}
