import "./random";
import "./query.test";
