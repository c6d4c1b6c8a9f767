import "./groups.test";
import "./ladder.test";
import "./map.test";
import "./sites.test";
import "./text.test";
