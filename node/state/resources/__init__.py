"""What containers hold on their hosts: addresses, ports, memory."""
