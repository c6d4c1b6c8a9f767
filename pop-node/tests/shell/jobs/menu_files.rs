use app_shell::jobs::MenuSounds;

use super::sounds::{play, sound, wav};
use super::*;

const LASTING: &str = "cache-control: max-age=600";

impl Node {
    fn follow_menu(&mut self, url: &Url) {
        let access = Arc::new(self.access.clone());
        self.jobs.follow_menus(vec![MenuSounds { access, urls: [url.clone()].into() }]);
    }

    async fn await_files(&self, count: usize) {
        let list = || self.data_dir.path().join("menu-files").read_dir().into_iter().flatten();
        // A file that is being written has a longer name.
        let is_whole = |file: &std::fs::DirEntry| file.file_name().len() == 80;
        until("the files", || list().flatten().filter(is_whole).count() == count).await;
    }

    fn restart(self) -> Self {
        Self::with_data(self.access, self.data_dir, Path::new("unused"), "")
    }
}

#[tokio::test]
async fn a_menus_file_plays_after_a_restart_without_its_server_and_goes_with_the_menu() {
    for (headers, is_asked) in [(LASTING, false), ("cache-control: max-age=600|age: 600", true)] {
        let server = Server::start(vec![wav(headers, 1)]).await;
        let mut node = Node::plain(&server.url);
        node.follow_menu(&server.url);
        node.await_files(1).await;
        let mut node = node.restart();
        node.follow_menu(&server.url);
        assert_eq!(node.work(play(&server.url)).await, sound(&[1]));
        assert_eq!(server.requests().len() > 1, is_asked, "{headers}");
        node.access.tenant = "other".into();
        assert_eq!(node.work(play(&server.url)).await.unwrap_err().reason, Reason::Unreachable);
        node.jobs.follow_menus(Vec::new());
        node.await_files(0).await;
    }
}

#[tokio::test]
async fn a_menus_file_outlasts_a_restart_with_a_cached_configuration_that_lacks_the_menu() {
    let server = Server::start(vec![wav(LASTING, 1)]).await;
    let mut node = Node::plain(&server.url);
    node.follow_menu(&server.url);
    node.await_files(1).await;
    let mut node = node.restart();
    // Saving the file of the older menu removes those that are not wanted.
    let older = Server::start(vec![wav(LASTING, 2)]).await;
    node.access.urls.push(older.url.to_string());
    node.follow_menu(&older.url);
    node.await_files(2).await;
    node.follow_menu(&server.url);
    assert_eq!(node.work(play(&server.url)).await, sound(&[1]));
    assert_eq!(server.requests().len(), 1);
}

#[tokio::test]
async fn a_menus_file_is_fetched_until_it_arrives_and_again_if_its_copy_is_damaged() {
    let server = Server::start(vec![answer("503 X", ""), wav(LASTING, 1), wav(LASTING, 2)]).await;
    let mut node = Node::plain(&server.url);
    node.follow_menu(&server.url);
    node.await_files(1).await;
    let mut node = node.restart();
    let mut files = node.data_dir.path().join("menu-files").read_dir().unwrap();
    let file = files.next().unwrap().unwrap().path();
    std::fs::write(&file, "{}\nRIFF").unwrap();
    node.follow_menu(&server.url);
    until("a new copy", || file.metadata().is_ok_and(|facts| facts.len() > 44)).await;
    assert_eq!(node.work(play(&server.url)).await, sound(&[2]));
}

#[tokio::test]
async fn a_menus_file_that_may_differ_by_caller_is_not_kept() {
    let server = Server::start(vec![wav("etag: 1", 1), wav("", 2)]).await;
    let mut node = Node::plain(&server.url);
    node.follow_menu(&server.url);
    until("the first request", || server.requests().len() == 1).await;
    assert_eq!(node.work(play(&server.url)).await, sound(&[2]));
    assert!(!node.data_dir.path().join("menu-files").exists());
}
