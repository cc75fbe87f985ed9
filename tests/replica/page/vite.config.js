export default { build: { rollupOptions: { input: ["index.html", "follower.html"].map((page) => `${import.meta.dirname}/${page}`) } } };
