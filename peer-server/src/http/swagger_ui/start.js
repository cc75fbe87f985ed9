// Starts Swagger UI. This is a file, because the page's Content-Security-Policy forbids inline scripts.
const root = document.getElementById("swagger-ui");
SwaggerUIBundle({ domNode: root, url: root.dataset.document, validatorUrl: null, deepLinking: true });
