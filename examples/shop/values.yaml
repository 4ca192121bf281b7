# The values for the Helm chart in `chart`. chart/values.yaml lists all that there are.

# Your registry's name for the image, with a tag that never changes.
image: shop:1
# Where the nodes archive their writes.
archive: s3://BUCKET/shop
# The Secret with the AWS_ variables and the application's own secrets.
secret: shop
# The port of the web server.
webPort: 3000
