// A VM that answers: it repeats the input of its serial port and its keyboard in capitals, on the port and the screen.
import { button, see } from "./lab.js";

const CODE = [
  "31c08ed0bc007cfb", //         xor ax,ax; mov ss,ax; mov sp,0x7c00; sti
  "f4", //               idle:   hlt
  "b401cd167406", //     next:   mov ah,1; int 0x16; jz serial
  "b400cd16eb0c", //             mov ah,0; int 0x16; jmp echo
  "bafd03eca80174eb", // serial: mov dx,0x3fd; in al,dx; test al,1; jz idle
  "baf803ec", //                 mov dx,0x3f8; in al,dx
  "3c6172022c20", //     echo:   cmp al,'a'; jb print; sub al,0x20
  "baf803ee", //         print:  mov dx,0x3f8; out dx,al
  "b40e31dbcd10ebd6", //         mov ah,0x0e; xor bx,bx; int 0x10; jmp next
];

/** It is larger than the requests that a node keeps for a redirect. */
const buffer = Buffer.alloc(4 << 20);
buffer.write(CODE.join(""), "hex");
buffer.write("55aa", 510, "hex");

/** The entries of the dialogs for the image and for a VM. */
export const IMAGE = { name: "echo", file: { name: "echo.raw", mimeType: "application/octet-stream", buffer } };
export const VM = { image: "echo", cpus: "1", memory: "16MiB", network: "none", firmware: "bios" };

export const printed = (page, text) => see(page.locator(".xterm-rows"), text);

export async function openConsole(page, name, kind) {
  const other = await page.context().newPage();
  await other.goto(`/console#${name}/${kind}`);
  await see(other, /^connected$/);
  return other;
}

export async function paste(page, text) {
  await button(page, "Paste as typing").click();
  await page.getByLabel("Text").fill(text);
  await button(page, "Type").click();
}

/** Types in both consoles of a VM, and returns their tabs. */
export async function typeInConsoles(page, name) {
  const serial = await openConsole(page, name, "serial");
  // Input is lost while the firmware runs, which prints nothing here.
  const knock = setInterval(() => serial.keyboard.type("x"), 1000);
  await printed(serial, /X/).finally(() => clearInterval(knock));
  await serial.keyboard.type(" hello ");
  await printed(serial, /HELLO/);
  await paste(serial, "pasted ");
  await printed(serial, /PASTED/);
  const screen = await openConsole(page, name, "screen");
  await paste(screen, "vnc_1:$ ");
  await printed(serial, /VNC_1:\$/);
  await screen.keyboard.type("keys");
  await printed(serial, /KEYS/);
  return { serial, screen };
}
