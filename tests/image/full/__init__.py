"""Stories of booted instances. They need root, Linux and Packer, and print a clear skip without them."""
