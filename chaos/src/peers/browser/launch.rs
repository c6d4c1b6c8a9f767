//! Command lines and profiles that make a browser headless, quiet and able to use loopback for ICE.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{BrowserOptions, Engine};
use crate::peers::check_installed;
use crate::process::{Process, start_in};

/// Some of these only save CPU time: the services run in the browser's own process, and it starts without
/// a window, a spare renderer and those parts of its toolbar that are pages.
const CHROMIUM_FLAGS: &str = "--headless --remote-debugging-port=0 --no-first-run --disable-gpu \
    --disable-dev-shm-usage --disable-background-networking --disable-component-update \
    --disable-sync --disable-extensions --disable-breakpad --no-pings --no-proxy-server \
    --password-store=basic --mute-audio --window-size=900,700 \
    --autoplay-policy=no-user-gesture-required --use-fake-ui-for-media-stream \
    --use-fake-device-for-media-stream --allow-loopback-in-peer-connection \
    --no-startup-window --in-process-gpu --disable-software-rasterizer \
    --enable-features=NetworkServiceInProcess2 \
    --disable-features=WebRtcHideLocalIpsWithMdns,AudioServiceOutOfProcess,MediaRouter,\
    OptimizationHints,Translate,AutofillServerCommunication,SegmentationPlatform,\
    SpareRendererForSitePerProcess,InitialWebUI,WebUIReloadButton,WebUIOmniboxPopup,WebUIOmniboxAimPopup";
/// Some of Chromium's requests to its vendor have no switch.
const CHROMIUM_RESOLVER: &str = "--host-resolver-rules=MAP *.google.com ~NOTFOUND, \
    MAP *.googleapis.com ~NOTFOUND, MAP *.gstatic.com ~NOTFOUND, MAP *.gvt1.com ~NOTFOUND";

/// Firefox's remote agent turns off updates, telemetry and the like by itself.
const FIREFOX_PREFERENCES: [(&str, &str); 15] = [
    // Without an audio device, an AudioContext never runs.
    ("media.cubeb.force_mock_context", "true"),
    ("media.navigator.streams.fake", "true"),
    ("media.navigator.permission.disabled", "true"),
    // Without this permission, Firefox uses only the address of its default route.
    ("permissions.default.microphone", "1"),
    ("media.autoplay.default", "0"),
    ("media.peerconnection.ice.loopback", "true"),
    ("media.peerconnection.ice.obfuscate_host_addresses", "false"),
    ("media.volume_scale", "\"0.0\""),
    ("media.gmp-manager.updateEnabled", "false"),
    ("network.proxy.type", "0"),
    ("network.captive-portal-service.enabled", "false"),
    ("network.connectivity-service.enabled", "false"),
    ("network.manage-offline-status", "false"),
    ("dom.ipc.processPrelaunch.enabled", "false"),
    ("fission.autostart", "false"),
];

pub(super) fn start(options: &BrowserOptions<'_>, dir: &Path) -> Result<Process> {
    let program = options.engine.program();
    check_installed(program, program)?;
    let profile = dir.join("profile");
    std::fs::create_dir(&profile)?;
    let args = match options.engine {
        Engine::Chromium => chromium_args(options, &profile)?,
        Engine::Firefox => firefox_args(options, &profile)?,
    };
    let Some(namespace) = options.namespace else { return start_in(dir, program, program, args) };
    let prefix = ["netns", "exec", namespace, program].map(str::to_owned);
    start_in(dir, program, "ip", [prefix.to_vec(), args].concat())
}

fn chromium_args(options: &BrowserOptions<'_>, profile: &Path) -> Result<Vec<String>> {
    let mut args: Vec<String> = CHROMIUM_FLAGS.split_whitespace().map(str::to_owned).collect();
    args.push(CHROMIUM_RESOLVER.to_owned());
    args.push(format!("--user-data-dir={}", profile.display()));
    if rustix::process::geteuid().is_root() {
        args.push("--no-sandbox".to_owned());
    }
    if let Some(sound) = options.microphone {
        args.push(format!("--use-file-for-fake-audio-capture={}", sound.display()));
    }
    let hashes: Result<Vec<_>> = options.certificates.iter().map(|path| key_hash(path)).collect();
    args.push(format!("--ignore-certificate-errors-spki-list={}", hashes?.join(",")));
    Ok(args)
}

fn firefox_args(options: &BrowserOptions<'_>, profile: &Path) -> Result<Vec<String>> {
    ensure!(options.microphone.is_none(), "Firefox cannot play a file as its microphone");
    let dns = (!options.resolves_names).then_some(("network.dns.disabled", "true"));
    let preferences = FIREFOX_PREFERENCES.into_iter().chain(dns);
    let lines = preferences.map(|(name, value)| format!("user_pref({name:?}, {value});\n"));
    std::fs::write(profile.join("user.js"), lines.collect::<String>())?;
    let profile = profile.display().to_string();
    let args = ["--headless", "--no-remote", "--remote-debugging-port=0", "--profile", &profile];
    Ok(args.map(str::to_owned).to_vec())
}

/// Returns the SHA-256 hash of a certificate's SubjectPublicKeyInfo, in Base64.
fn key_hash(certificate: &Path) -> Result<String> {
    let script = "openssl x509 -pubkey -noout -in \"$0\" | openssl pkey -pubin -outform der \
        | openssl dgst -sha256 -binary | base64";
    let output =
        Command::new("bash").args(["-o", "pipefail", "-c", script]).arg(certificate).output()?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Opens a socket in a network namespace of `ip netns`, where it then stays.
pub(super) fn open_in<T: Send>(
    namespace: Option<&str>,
    open: impl FnOnce() -> std::io::Result<T> + Send,
) -> Result<T> {
    use std::os::fd::AsFd;
    let Some(name) = namespace else { return Ok(open()?) };
    let file = std::fs::File::open(Path::new("/run/netns").join(name))
        .with_context(|| format!("there is no network namespace {name}"))?;
    let enter_and_open = || {
        rustix::thread::move_into_link_name_space(file.as_fd(), None)?;
        Ok(open()?)
    };
    let opened = std::thread::scope(|scope| scope.spawn(enter_and_open).join());
    opened.ok().context("the thread in the namespace panicked")?
}
