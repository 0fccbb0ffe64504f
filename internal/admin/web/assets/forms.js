// Makes each click on an action count once. Unlike page.js, it must run before the buttons appear.
"use strict";

// The second half of a double click can reach the next page, whose forms have new tokens.
document.addEventListener("click", (event) => {
	if (event.detail > 1 && event.target.closest("form[method=post] button")) event.preventDefault();
});

// Back can restore a form whose token is spent. The server would then repeat the old result instead of acting.
window.addEventListener("pageshow", (event) => {
	if (!event.persisted) return;
	for (const token of document.querySelectorAll("input[name=token]")) token.value = crypto.getRandomValues(new Uint32Array(4)).join("-");
});
