// Applies the chosen theme before the first paint. Without a choice, the style sheet follows the system.
document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";
