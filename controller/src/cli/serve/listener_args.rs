//! The options of the listeners over TCP. Each listener has the same ones for TLS, beginning with its name:
//! `--api-tls-cert`, `--delivery-tls-cert`, `--xds-tls-cert`, ..

use std::net::SocketAddr;
use std::path::PathBuf;

use ombre_listen::{ClientCertificates, ListenConfig, ListenerKind, TlsFiles};

macro_rules! tls_args {
    (
        $args:ident, $name:literal, $env:literal $(, requires $listen:literal)?;
        $(#[$client_ca:meta])* client_ca
        $(#[$insecure:meta])* insecure
    ) => {
        /// The TLS of this listener.
        #[derive(Clone, Debug, Default, clap::Args)]
        struct $args {
            /// The server certificate, in PEM format. The certificate, key and client CA are reloaded when they change.
            #[arg(
                id = concat!($name, "-tls-cert"),
                long = concat!($name, "-tls-cert"),
                value_name = "FILE",
                requires = concat!($name, "-tls-key"),
                $(requires = $listen,)?
                env = concat!("OMBRE_", $env, "_TLS_CERT")
            )]
            cert: Option<PathBuf>,
            /// The private key of the server certificate, in PEM format.
            #[arg(
                id = concat!($name, "-tls-key"),
                long = concat!($name, "-tls-key"),
                value_name = "FILE",
                requires = concat!($name, "-tls-cert"),
                env = concat!("OMBRE_", $env, "_TLS_KEY")
            )]
            key: Option<PathBuf>,
            $(#[$client_ca])*
            #[arg(
                id = concat!($name, "-tls-client-ca"),
                long = concat!($name, "-tls-client-ca"),
                value_name = "FILE",
                requires = concat!($name, "-tls-cert"),
                env = concat!("OMBRE_", $env, "_TLS_CLIENT_CA")
            )]
            client_ca: Option<PathBuf>,
            $(#[$insecure])*
            #[arg(
                id = concat!($name, "-insecure"),
                long = concat!($name, "-insecure"),
                conflicts_with = concat!($name, "-tls-cert"),
                env = concat!("OMBRE_", $env, "_INSECURE")
            )]
            insecure: bool,
        }

        impl $args {
            fn config(&self, kind: ListenerKind, address: SocketAddr) -> ListenConfig {
                let clients = match self.client_ca.clone() {
                    None => ClientCertificates::Unused,
                    Some(path) if kind == ListenerKind::Api => ClientCertificates::Optional(path),
                    Some(path) => ClientCertificates::Required(path),
                };
                // Clap accepts the two files only together.
                let files = self.cert.clone().zip(self.key.clone());
                ListenConfig {
                    kind,
                    address,
                    tls: files.map(|(cert, key)| TlsFiles { cert, key, clients }),
                    insecure: self.insecure,
                }
            }
        }
    };
}

tls_args!(
    ApiTlsArgs, "api", "API";
    /// The CA bundle for authenticating API clients by certificate, in PEM format. Clients without a certificate need a
    /// token.
    client_ca
    /// Serve the API to other machines without TLS. Tokens are sent in plain text.
    insecure
);
tls_args!(
    DeliveryTlsArgs, "delivery", "DELIVERY", requires "delivery-listen";
    /// The CA bundle for verifying client certificates, in PEM format. Every Envoy must then present a certificate that
    /// lists its `node.id` as a DNS name or URI. If omitted, Envoys need a token.
    client_ca
    /// Serve other machines without TLS. The policy and the Envoys' tokens are sent in plain text.
    insecure
);
tls_args!(
    XdsTlsArgs, "xds", "XDS", requires "xds-listen";
    /// The CA bundle for verifying client certificates, in PEM format. Every Envoy must then present a certificate that
    /// lists its `node.id` as a DNS name or URI. If omitted, Envoys need a token.
    client_ca
    /// Serve other machines without TLS. The policy and the Envoys' tokens are sent in plain text.
    insecure
);

/// The listener of the API.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ApiListenerArgs {
    /// The address to serve the API on. An address that other machines can reach requires `--api-tls-cert` or
    /// `--api-insecure`.
    #[arg(
        long,
        value_name = "ADDRESS",
        default_value = "127.0.0.1:8600",
        env = "OMBRE_LISTEN"
    )]
    listen: SocketAddr,
    #[command(flatten)]
    tls: ApiTlsArgs,
}

/// Delivery to Envoys on other machines.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct DeliveryListenerArgs {
    /// The address on which remote Envoys poll for updates. Serves only `/v1/delivery/` and `/healthz`. Local Envoys
    /// use `--local-socket`.
    #[arg(
        id = "delivery-listen",
        long = "delivery-listen",
        value_name = "ADDRESS",
        env = "OMBRE_DELIVERY_LISTEN"
    )]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    tls: DeliveryTlsArgs,
}

/// The xDS listener.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct XdsListenerArgs {
    /// Also serve xDS on this address, for remote Envoys configured with `ombre bootstrap`. The policy must define
    /// `clusters` and `listeners`.
    #[arg(
        id = "xds-listen",
        long = "xds-listen",
        value_name = "ADDRESS",
        env = "OMBRE_XDS_LISTEN"
    )]
    listen: Option<SocketAddr>,
    #[command(flatten)]
    tls: XdsTlsArgs,
}

impl ApiListenerArgs {
    /// The listener.
    pub(crate) fn config(&self) -> ListenConfig {
        self.tls.config(ListenerKind::Api, self.listen)
    }
}

impl DeliveryListenerArgs {
    /// The listener, if it has an address.
    pub(crate) fn config(&self) -> Option<ListenConfig> {
        Some(self.tls.config(ListenerKind::Delivery, self.listen?))
    }
}

impl XdsListenerArgs {
    /// The listener, if it has an address.
    pub(crate) fn config(&self) -> Option<ListenConfig> {
        Some(self.tls.config(ListenerKind::Xds, self.listen?))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::Cli;

    #[test]
    fn tls_files_need_each_other_and_an_address() {
        for name in ["xds", "delivery"] {
            let parse = |options: &str| {
                let options = options.replace('$', &format!("--{name}-"));
                let mut required = vec!["ombre", "serve", "--policy", "p"];
                if name == "xds" && options.contains("-listen") {
                    required.extend(["--xds-wasm", "w"]);
                }
                let args = required.into_iter().chain(options.split_whitespace());
                Cli::try_parse_from(args).is_ok()
            };
            for (options, valid) in [
                ("", true),
                ("$listen 0.0.0.0:1", true),
                ("$listen 0.0.0.0:1 $insecure", true),
                (
                    "$listen 0.0.0.0:1 $tls-cert c $tls-key k $tls-client-ca a",
                    true,
                ),
                ("$tls-cert c $tls-key k $tls-client-ca a", false),
                ("$listen 0.0.0.0:1 $tls-cert c $tls-key k", true),
                ("$tls-cert c $tls-key k", false),
                ("$listen 0.0.0.0:1 $tls-cert c $tls-client-ca a", false),
                ("$listen 0.0.0.0:1 $tls-key k $tls-client-ca a", false),
                ("$listen 0.0.0.0:1 $tls-client-ca a", false),
                ("$listen 0.0.0.0:1 $tls-key k", false),
                (
                    "$listen 0.0.0.0:1 $insecure $tls-cert c $tls-key k $tls-client-ca a",
                    false,
                ),
            ] {
                assert_eq!(parse(options), valid, "{name}: {options}");
            }
        }
    }

    #[test]
    fn api_has_an_address_without_being_asked() {
        for (options, valid) in [
            ("--api-tls-cert c --api-tls-key k", true),
            ("--api-tls-cert c", false),
            ("--api-tls-key k", false),
            ("--api-tls-client-ca a", false),
            ("--api-insecure --api-tls-cert c --api-tls-key k", false),
        ] {
            let serve = ["ombre", "serve", "--policy", "p"].into_iter();
            let parsed = Cli::try_parse_from(serve.chain(options.split_whitespace()));
            assert_eq!(parsed.is_ok(), valid, "{options}");
        }
    }

    #[test]
    fn xds_needs_no_path_of_the_filter() {
        let serve = ["ombre", "serve", "--policy", "p"];
        for (options, valid) in [
            (&["--xds-listen", "127.0.0.1:1"][..], true),
            (&["--xds-listen", "no address"], false),
            (&["--xds-wasm", "w"], true),
            (&["--xds-listen", "127.0.0.1:1", "--xds-wasm", "w"], true),
        ] {
            let args = [&serve[..], options].concat();
            assert_eq!(Cli::try_parse_from(args).is_ok(), valid, "{options:?}");
        }
    }
}
