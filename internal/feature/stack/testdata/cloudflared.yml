{"version": "3.8",
 "services": {
   "tunnel": {"image": "cloudflare/cloudflared:2024.6.1", "command": ["tunnel", "--no-autoupdate", "run"], "environment": {"TUNNEL_TOKEN": "${TOKEN}"}, "deploy": {"replicas": 2}}
 }}
