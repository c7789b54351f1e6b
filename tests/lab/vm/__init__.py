"""Virtual machines in the lab: QEMU boots the image with its own kernel. They need root, and no KVM."""
