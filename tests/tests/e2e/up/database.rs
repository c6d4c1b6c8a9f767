//! `up --database` on a server, where desk runs in its unit.

use chaos::peers::postgres::Postgres;

use super::expect;
use super::hosts::{NAME, first_host};
use crate::machine::run_apart;

#[test]
fn long_desks_unit_verifies_the_database_with_a_private_ca() {
    run_apart("up::database::long_desks_unit_verifies_the_database_with_a_private_ca", async {
        let (cloud, _) = first_host("").await?;
        let server = Postgres::start().await?;
        let ca = server.enable_tls().await?;
        cloud.publish("db.example.com", server.port)?;
        let url = format!("postgres://desk@db.example.com:{}/postgres", server.port);
        let up =
            |file| format!("meshctl up --database '{url}?sslmode=verify-full&sslrootcert={file}'");
        let file = "/etc/voxmesh/database-ca.pem";
        cloud.on(1, &format!("echo '{ca}' > {file}; chmod 600 {file}"))?;
        expect(&cloud.refused(1, &up("/tmp/ca.pem"))?, &["put the file in /etc/voxmesh"])?;
        expect(&cloud.refused(1, &up(file))?, &["let desk's user read it"])?;

        cloud.on(1, &format!("chmod 644 {file}; {}", up(file)))?;
        cloud.run(&format!("curl -fsS --cacert root.pem https://{NAME}/healthz"))?;
        let encrypted = "SELECT COUNT(*) FROM pg_stat_ssl WHERE ssl AND pid <> pg_backend_pid()";
        assert_ne!(server.query(encrypted).await?, "0");
        Ok(())
    });
}
