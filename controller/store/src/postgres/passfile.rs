//! The password file of libpq: lines of `host:port:database:user:password`, of which the first match counts.

use tokio_postgres::Config;
use tokio_postgres::config::Host;

const DEFAULT_PORT: u16 = 5432;

/// The password of the first host that has one. Replicas share the passwords of their primary.
pub(super) fn find(file: &str, config: &Config) -> Option<String> {
    let user = config.get_user().unwrap_or_default();
    let (database, ports) = (config.get_dbname().unwrap_or(user), config.get_ports());
    let names = config.get_hosts().iter().map(|host| match host {
        Host::Tcp(name) => vec![name.clone()],
        Host::Unix(dir) => vec![dir.display().to_string(), "localhost".to_owned()],
    });
    let addresses = config
        .get_hostaddrs()
        .iter()
        .map(|address| vec![address.to_string()]);
    names
        .enumerate()
        .chain(addresses.enumerate())
        .find_map(|(at, names)| {
            let port = ports
                .get(at)
                .or(ports.first())
                .unwrap_or(&DEFAULT_PORT)
                .to_string();
            file.lines().find_map(|line| {
                names
                    .iter()
                    .find_map(|host| password(line, [host, &port, database, user]))
            })
        })
}

fn password(line: &str, wanted: [&str; 4]) -> Option<String> {
    let (mut fields, mut characters) = (vec![String::new()], line.chars());
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(String::new()),
            '\\' => fields
                .last_mut()?
                .push(characters.next().unwrap_or(character)),
            _ => fields.last_mut()?.push(character),
        }
    }
    let matches = fields
        .iter()
        .zip(wanted)
        .all(|(field, wanted)| field == "*" || field == wanted);
    fields.into_iter().nth(wanted.len()).filter(|_| matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_line_counts() {
        let file = "#db:*:*:*:comment\r\n\ndb:5433:*:*:port\r\ndb:*:shop:ombre:a\\:b\\\\\r\n\\:\\:1:*:*:*:six\nlocalhost:5432:ombre:*:local\n*:*:*:ombre:any";
        for (url, expected) in [
            ("ombre@db/shop", Some("a:b\\")),
            ("ombre@db:5433/shop", Some("port")),
            ("other@first,db:5433/shop", Some("port")),
            ("ombre@[::1]", Some("six")),
            ("ombre@%2Frun%2Fpostgresql", Some("local")),
            ("ombre@db/bank", Some("any")),
            ("other@db/shop", None),
        ] {
            let config = format!("postgres://{url}").parse().unwrap();
            assert_eq!(find(file, &config).as_deref(), expected, "{url}");
        }
    }
}
