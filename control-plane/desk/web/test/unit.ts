import "./text.test";
import "./widget.test";
