//! The flags of a command that talks to two clusters. Each cluster has its own flags, such as `--from-user`
//! and `--to-user`. If such a flag is not given, the shared flag (`--user`) applies. The endpoints of both
//! clusters are always required.

use std::path::PathBuf;

use tonic::metadata::AsciiMetadataValue;

use crate::Options;
use crate::endpoint::Endpoints;
use crate::password::Secret;

macro_rules! side {
    ($(#[$doc:meta])* $name:ident, $side:literal, $endpoints:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, clap::Args)]
        pub struct $name {
            #[arg(id = $side, long = $side, value_name = "URL,…", required = true, help = $endpoints)]
            endpoints: Vec<Endpoints>,
            #[arg(
                id = concat!($side, "-keyspace"),
                long = concat!($side, "-keyspace"),
                value_name = "NAME",
                help = "A keyspace there [default: the default one, or that of the port]"
            )]
            keyspace: Option<AsciiMetadataValue>,
            #[arg(
                id = concat!($side, "-user"),
                long = concat!($side, "-user"),
                value_name = "NAME[:PASSWORD]",
                help = "User to log in as there: it needs the role root [default: --user]"
            )]
            user: Option<Secret>,
            #[arg(
                id = concat!($side, "-password-file"),
                long = concat!($side, "-password-file"),
                value_name = "FILE",
                help = "File with that user's password in its first line"
            )]
            password_file: Option<PathBuf>,
            #[arg(
                id = concat!($side, "-cacert"),
                long = concat!($side, "-cacert"),
                value_name = "FILE",
                help = "Authorities of the certificates there [default: --cacert]"
            )]
            cacert: Option<PathBuf>,
            #[arg(
                id = concat!($side, "-cert"),
                long = concat!($side, "-cert"),
                value_name = "FILE",
                requires = concat!($side, "-key"),
                help = "Certificate to show there [default: --cert]"
            )]
            cert: Option<PathBuf>,
            #[arg(
                id = concat!($side, "-key"),
                long = concat!($side, "-key"),
                value_name = "FILE",
                requires = concat!($side, "-cert"),
                help = "Key of that certificate"
            )]
            key: Option<PathBuf>,
        }

        impl $name {
            /// Returns the options for this side's cluster: the `shared` ones,
            /// overridden by this side's flags.
            pub fn over(&self, shared: &Options) -> Options {
                let side = self.clone();
                let mut options = shared.clone();
                options.endpoints = side.endpoints;
                options.keyspace = side.keyspace.or(options.keyspace);
                if side.user.is_some() {
                    (options.password, options.auth_jwt_token) = (None, None);
                    (options.user, options.password_file) = (side.user, side.password_file);
                } else {
                    options.password_file = side.password_file.or(options.password_file);
                }
                // The source is another cluster, which must not learn the token.
                options.admin_token_file.take_if(|_| $side == "from");
                options.tls = options.tls.with(side.cacert, side.cert.zip(side.key));
                options
            }
        }
    };
}

side!(
    /// The flags for the source cluster.
    From,
    "from",
    "Servers of the source, separated by commas"
);
side!(
    /// The flags for the target cluster.
    To,
    "to",
    "Servers of the target; the port of a keyspace leads to that keyspace"
);
