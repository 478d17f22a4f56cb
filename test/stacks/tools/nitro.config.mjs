export default { srcDir: 'server', preset: 'node-server', compatibilityDate: '2026-01-01' }
