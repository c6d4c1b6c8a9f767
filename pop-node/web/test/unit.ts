import "./fakes";
import "./agent.test";
import "./phone.test";
import "./link.test";
