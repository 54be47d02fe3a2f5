import type { ReactNode } from 'react';
import { Logo } from '../../ui/layout';

// The visible emission lines of helium: wavelength in nanometers, and color.
const SPECTRUM = [
  [402.6, '#7b3ff2'],
  [447.1, '#3d5afe'],
  [471.3, '#1e9bff'],
  [492.2, '#12c4d9'],
  [501.6, '#19c98c'],
  [587.6, '#ffc21a'],
  [667.8, '#ff5a36'],
  [706.5, '#d92638'],
] as const;

/** The frame of the screens that need no session. */
export function SignInFrame({ title, children }: { title: string; children: ReactNode }) {
  return (
    <main className="sign-in">
      <div className="brand">
        <Logo />
        Helium
      </div>
      <div className="card">
        <div className="spectrum">
          {SPECTRUM.map(([wavelength, color]) => (
            <i key={wavelength} style={{ left: `${(wavelength - 380) / 3.5}%`, color }} />
          ))}
        </div>
        <div className="stack">
          <h1>{title}</h1>
          {children}
        </div>
      </div>
    </main>
  );
}
