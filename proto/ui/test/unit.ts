import "./random";
import "./fetch.test";
import "./query.test";
import "./reconnect.test";
