// Refreshes the page in place. Without JavaScript, the browser falls back to full reloads.
"use strict";

const choice = document.getElementById("every");
let timer;
let isLoading = false;
let submittedAt = -Infinity;
let hasAccess = true;

// keyOf identifies a node among its siblings, or returns nothing if only its position does.
const keyOf = (node) => node.id || node.dataset?.key;

// patch updates one node to match another. It leaves unchanged parts alone to preserve focus, selection and scroll
// position.
function patch(old, now) {
	if (old.nodeName !== now.nodeName || old.id !== now.id) {
		old.replaceWith(now);
		return;
	}
	if (old.nodeType !== Node.ELEMENT_NODE) {
		if (now.data.startsWith(old.data)) old.appendData(now.data.slice(old.length)); // growing output keeps its selection
		else old.data = now.data;
		return;
	}
	if (old.isEqualNode(now) || old === choice) return;
	if (old.nodeName === "DETAILS") now.open = old.open; // preserve the user's choice
	for (const { name } of [...old.attributes]) if (!now.hasAttribute(name)) old.removeAttribute(name);
	for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
	const rows = new Map([...old.children].filter(keyOf).map((child) => [keyOf(child), child]));
	const keys = new Set([...now.children].map(keyOf));
	for (const [key, row] of rows) if (!keys.has(key)) row.remove(); // moving its siblings instead would blur them
	let next = old.firstChild;
	for (const child of [...now.childNodes]) {
		const same = keyOf(child) ? rows.get(keyOf(child)) : next && !keyOf(next) ? next : null;
		if (!same) {
			old.insertBefore(child, next);
			continue;
		}
		if (same === next) next = next.nextSibling;
		else old.insertBefore(same, next);
		patch(same, child);
	}
	while (next) {
		const after = next.nextSibling;
		next.remove();
		next = after;
	}
}

// refreshURL lists the jobs on the screen, so that the server keeps them in place.
function refreshURL() {
	const url = new URL(location.href);
	const keys = [...document.querySelectorAll("tr[data-key]")].map((row) => row.dataset.key);
	if (keys.length > 0) url.searchParams.set("rows", keys.join("."));
	return url;
}

// showWarning replaces the status banner, and marks the rest of the page as outdated.
function showWarning(title, remedy) {
	document.body.className = "old";
	document.title = title;
	const warning = document.createElement("h1");
	warning.textContent = `${title}. Showing the state as of ${document.getElementById("clock").textContent}${remedy}`;
	document.getElementById("verdict").replaceChildren(warning);
	document.getElementById("redis").textContent = "";
}

async function refresh() {
	if (isLoading || !hasAccess) return;
	isLoading = true;
	try {
		const headers = { "X-Requested-With": "fetch" }; // a login prompt would hold up the response
		const response = await fetch(refreshURL(), { headers, signal: AbortSignal.timeout(10000) });
		if (response.status === 401 || response.status === 403) {
			hasAccess = false; // further requests would count as failed logins
			showWarning("YOUR ACCESS HAS ENDED", ". Reload the page to log in again.");
			return;
		}
		const page = new DOMParser().parseFromString(await response.text(), "text/html");
		if (!page.getElementById("main")) throw new Error(response.statusText);
		if (performance.now() - submittedAt < 2000) return; // a second click must send the same one-time token
		document.title = page.title;
		document.body.className = page.body.className;
		if (!page.querySelector("[data-keeps-result]")) document.getElementById("result")?.remove();
		for (const id of ["verdict", "pages", "redis", "clock", "main"]) patch(document.getElementById(id), page.getElementById(id));
	} catch {
		showWarning("NO ANSWER FROM THE SERVER", " while reconnecting.");
	} finally {
		isLoading = false;
		scheduleRefresh();
	}
}

// scheduleRefresh sets the timer for the next refresh, unless the page is hidden.
function scheduleRefresh() {
	clearTimeout(timer);
	const seconds = Number(choice.value);
	if (seconds > 0 && !document.hidden) timer = setTimeout(refresh, seconds * 1000);
}

// A strip of runs is one tab stop, so the arrow keys move between its links. They are listed from right to left.
document.addEventListener("keydown", (event) => {
	const step = { ArrowLeft: 1, ArrowRight: -1 }[event.key];
	if (!step || event.altKey || event.metaKey || !event.target.matches(".strip a")) return;
	event.preventDefault();
	const links = [...event.target.parentNode.querySelectorAll("a")];
	links[links.indexOf(event.target) + step]?.focus();
});
document.addEventListener("submit", () => (submittedAt = performance.now()));
document.addEventListener("visibilitychange", () => {
	if (!document.hidden && Number(choice.value) > 0) refresh();
	else scheduleRefresh();
});
choice.addEventListener("change", () => {
	localStorage.setItem("refresh", choice.value);
	scheduleRefresh();
});
const chosen = localStorage.getItem("refresh");
if ([...choice.options].some((option) => option.value === chosen)) choice.value = chosen;
scheduleRefresh();
