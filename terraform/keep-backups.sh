#!/bin/sh
# `terraform destroy` runs this before it takes the bucket's protection away (storage.tf). It fails unless the bucket is empty or gone.
set -u

# The first page of the listing is enough. A failure is unknown, not empty.
listed=$(aws s3api list-object-versions --bucket "$BUCKET" --region "$REGION" --max-keys 1 --no-paginate \
    --query 'length([Versions, DeleteMarkers][])' --output text 2>&1)
case $listed in
0 | *NoSuchBucket*) exit 0 ;;
[1-9]) echo "The bucket $BUCKET is not empty." ;;
*)
    echo "The AWS CLI could not tell whether the bucket $BUCKET is empty: $listed"
    echo "If it is empty, remove this resource with 'terraform state rm', and destroy again."
    ;;
esac
echo "So the bucket stays, with its policy, versioning and lifecycle rules. Terraform removes everything else."
echo "To keep the backups, do nothing more."
echo "To delete them, empty the bucket in the S3 console, and run 'terraform destroy' again."
exit 1
