// Loaded before a child's script: require("./storm") gets the module beside this file if the project has none.
const Module = require("module");
const path = require("path");
const resolve = Module._resolveFilename;

Module._resolveFilename = function (request, ...rest) {
  try {
    return resolve.call(this, request, ...rest);
  } catch (error) {
    if (path.basename(request, ".js") !== "storm") throw error;
    return path.join(__dirname, "storm.js");
  }
};
