// Installs the library: node install.js
//
// A plain `npm install` fails, because zookeeper 7.3.0 uses a constant that the V8 of Node.js 26 no longer has. The library nan
// still has it, so this changes that name before the addon is compiled.
const { execSync } = require('node:child_process');
const { readFileSync, writeFileSync } = require('node:fs');

const SOURCE = 'node_modules/zookeeper/src/node-zk.cpp';

process.chdir(__dirname);
execSync('npm install --ignore-scripts', { stdio: 'inherit' });
writeFileSync(SOURCE, readFileSync(SOURCE, 'utf8').replaceAll(', DEFAULT, ', ', Nan::DEFAULT, '));
execSync('npm rebuild zookeeper', { stdio: 'inherit' });
