image: shop:1
port: 80
config: plain
drain: 1s
deadline: 600
