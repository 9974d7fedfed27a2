//! A scrape as controllers forward it. Controllers of other releases read the same bytes, so the format has no room for
//! another field: the [`Signs`] travel as the name of a route, which those controllers never look up.

use std::collections::BTreeMap;

use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::evidence::scrape::{ClusterTotals, Scrape, Signs};

/// No route's name begins with this.
const MARK: char = '\0';

/// The signs that are not all zero, by the name of their cluster or route.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct AllSigns {
    clusters: BTreeMap<String, Signs>,
    routes: BTreeMap<String, Signs>,
}

pub(super) fn serialize<S: Serializer>(scrape: &Scrape, serializer: S) -> Result<S::Ok, S::Error> {
    let mut totals = scrape.clusters.values();
    // It came from a controller that reads no signs, which is not the same as signs of zero.
    if totals.all(|totals| totals.signs.is_none()) {
        return scrape.serialize(serializer);
    }
    let signs = AllSigns {
        clusters: gathered(&scrape.clusters),
        routes: gathered(&scrape.routes),
    };
    let signs = serde_json::to_string(&signs).map_err(S::Error::custom)?;
    let mut scrape = scrape.clone();
    let name = format!("{MARK}{signs}");
    scrape.routes.insert(name, ClusterTotals::default());
    scrape.serialize(serializer)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Scrape, D::Error> {
    let mut scrape = Scrape::deserialize(deserializer)?;
    let mut signs: Option<AllSigns> = None;
    scrape.routes.retain(|name, _| {
        let json = name.strip_prefix(MARK);
        if let Some(json) = json {
            signs = serde_json::from_str(json).ok();
        }
        json.is_none()
    });
    if let Some(signs) = signs {
        spread(&signs.clusters, &mut scrape.clusters);
        spread(&signs.routes, &mut scrape.routes);
    }
    Ok(scrape)
}

fn gathered(totals: &BTreeMap<String, ClusterTotals>) -> BTreeMap<String, Signs> {
    let signs = totals.iter().filter_map(|(name, totals)| {
        let signs = totals.signs.filter(|signs| *signs != Signs::default())?;
        Some((name.clone(), signs))
    });
    signs.collect()
}

fn spread(signs: &BTreeMap<String, Signs>, totals: &mut BTreeMap<String, ClusterTotals>) {
    for (name, totals) in totals {
        totals.signs = Some(signs.get(name).copied().unwrap_or_default());
    }
}
