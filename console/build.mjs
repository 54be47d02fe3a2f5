// Bundles the console with esbuild:
//
//   node console/build.mjs NODE_MODULES OUT_DIR
//
// NODE_MODULES is what `scripts/npm_packages console` prints. OUT_DIR is replaced by index.html and assets/. The name
// of each asset contains a hash of its content, so a server may let browsers cache assets/ forever.
// OUT_DIR/bundled_files.json lists the source files that the assets contain, for the software bill of materials.
import fs from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';

if (process.argv.length !== 4) {
  console.error('usage: node console/build.mjs NODE_MODULES OUT_DIR');
  process.exit(2);
}
const [nodeModules, outDir] = process.argv.slice(2).map((argument) => path.resolve(argument));
const root = import.meta.dirname;
const esbuild = createRequire(path.join(nodeModules, 'index.js'))('esbuild');

fs.rmSync(path.join(outDir, 'assets'), { recursive: true, force: true });
const { metafile } = await esbuild.build({
  absWorkingDir: root,
  entryPoints: ['src/main.tsx', 'src/icon.svg'],
  nodePaths: [nodeModules],
  outdir: path.join(outDir, 'assets'),
  publicPath: '/assets',
  entryNames: '[name]-[hash]',
  chunkNames: 'chunk-[hash]',
  bundle: true,
  splitting: true,
  minify: true,
  metafile: true,
  format: 'esm',
  target: 'es2022',
  jsx: 'automatic',
  define: { 'process.env.NODE_ENV': '"production"' },
  loader: { '.woff2': 'file', '.svg': 'copy' },
  logLevel: 'warning',
});

const outputs = Object.entries(metafile.outputs);
const url = (file) => `/assets/${path.basename(file)}`;
const [script, { cssBundle }] = outputs.find(([, output]) => output.entryPoint === 'src/main.tsx');
const [icon] = outputs.find(([file]) => file.endsWith('.svg'));
const page = fs.readFileSync(path.join(root, 'src/index.html'), 'utf8');
fs.writeFileSync(
  path.join(outDir, 'index.html'),
  page.replace('{script}', url(script)).replace('{style}', url(cssBundle)).replace('{icon}', url(icon)),
);

const inputs = outputs.flatMap(([, output]) => Object.entries(output.inputs));
const bundled = inputs.filter(([, input]) => input.bytesInOutput > 0).map(([file]) => path.resolve(root, file));
fs.writeFileSync(path.join(outDir, 'bundled_files.json'), JSON.stringify([...new Set(bundled)]));
