//! The objects of a new contact centre. They are created once and belong to no set, so that the operator and the
//! workspace may change or delete them.

use anyhow::Result;

use super::Run;
use crate::connect::Mesh;
use crate::host::{Role, Settings};
use crate::script::{self, Script};

impl Run<'_> {
    pub(super) async fn create_objects(&mut self, mesh: &Mesh) -> Result<()> {
        if self.state.has_objects {
            return Ok(());
        }
        let menu = self.host.settings.menu();
        self.printer.hint(&format!("creating the queue \"support\" and the menu \"{menu}\""));
        let script = Script { mesh, printer: self.printer, dry_run: false };
        self.create_centre(&script).await?;
        self.create_token(&script).await?;
        self.grant_roles(&script).await?;
        self.state.has_objects = true;
        self.save_state()
    }

    /// A role of its own, so that an operator can unbind it and leave desk its list of POPs.
    pub(super) async fn grant_telephony(&mut self, mesh: &Mesh) -> Result<()> {
        if self.state.has_telephony_role || !self.host.has_operator() {
            return Ok(());
        }
        let script = Script { mesh, printer: self.printer, dry_run: false };
        let tenant = &self.host.settings.tenant;
        let role = format!("telephony-{tenant}");
        let put = format!(
            "roles put {role} --grant read,write:telephony/{tenant} \
             --grant read:tenants/{tenant}/numbers --grant allocate:tenants/{tenant},numbers/* \
             --description"
        );
        let description = ["Lets desk change queues, menus and numbers".to_owned()];
        script.create(&format!("roles get {role}"), &put, &description).await?;
        script.write(&format!("roles bind service/desk-{tenant} {role}"), &[]).await?;
        self.state.has_telephony_role = true;
        self.save_state()
    }

    async fn create_centre(&self, script: &Script<'_>) -> Result<()> {
        let settings = &self.host.settings;
        let Settings { tenant, id, .. } = settings;
        let trunk = settings.browser_trunk();
        let menu = settings.menu();
        let file = |name| self.host.layout.home(Role::Desk).join(name).display().to_string();
        let region = settings.country.as_ref().map(|it| format!("--set default-region={it}"));
        let flags = format!("--browser --pop {id} {} --signing-key", region.unwrap_or_default());
        let create = format!("phones create {trunk} {flags}");
        script.create(&format!("trunks get {trunk}"), &create, &[file("signing.key")]).await?;
        let put = format!("tenants put {tenant} --trunks {trunk}");
        script.create(&format!("tenants get {tenant}"), &put, &[]).await?;
        let events = format!("--events-url={}/mesh/events", self.host.hook_url());
        let more = [file("menu.toml"), events, format!("--secret-file={}", file("app.secret"))];
        let put = format!("menus put {menu} --tenant {tenant}");
        script.create(&format!("apps get {menu}"), &put, &more).await?;
        let put = format!("centres put --tenant {tenant} --etag 0");
        script.create(&format!("centres get {tenant}"), &put, &[file("centre.toml")]).await
    }

    /// Lets desk use the calls API.
    async fn create_token(&self, script: &Script<'_>) -> Result<()> {
        let layout = &self.host.layout;
        let path = layout.home(Role::Desk).join("api.token");
        if path.exists() {
            return layout.give(Some(Role::Desk), &path);
        }
        let create =
            format!("apps tokens create {} --role tenant-service", self.host.settings.menu());
        let created = script.write(&create, &[]).await?;
        layout.write(
            Some(Role::Desk),
            &path,
            &format!("{}\n", script::text(&created, "/token")),
            0o600,
        )
    }

    async fn grant_roles(&self, script: &Script<'_>) -> Result<()> {
        let Settings { tenant, admin, .. } = &self.host.settings;
        let role = format!("desk-{tenant}");
        let menu = self.host.settings.menu();
        let put = format!("roles put {role} --grant read:pops,apps/{menu} --description");
        let description = ["Lets desk list the POPs and check its menu".to_owned()];
        script.create(&format!("roles get {role}"), &put, &description).await?;
        script.write(&format!("roles bind service/{role} {role}"), &[]).await?;
        script.write("roles bind", &[format!("user/{admin}"), "admin".into()]).await.map(drop)
    }
}
