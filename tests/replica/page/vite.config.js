export default { build: { rolldownOptions: { input: ["index.html", "follower.html"].map((page) => `${import.meta.dirname}/${page}`) } } };
