#!/bin/sh
# Terraform runs this before it removes the bucket's protection (storage.tf). It fails unless it has seen that the bucket is empty.
#
# The AWS CLI has the credentials and the endpoint of Terraform's environment, which can differ from those of the provider. So it may
# ask another S3 service: neither "NoSuchBucket" nor an empty bucket of the same name proves anything.
set -u

ask_s3() {
    aws s3api "$@" --bucket "$BUCKET" --region "$REGION" --output text | tr -d '\r'
}

# The policy's id names the account. A state of 0.10.0 has no such id, so the name of the policy's statement stands in for it.
is_the_modules_bucket() {
    case $(ask_s3 get-bucket-policy --query Policy) in
    *"\"${POLICY_ID:-TlsOnly}\""*) return 0 ;;
    esac
    echo "The AWS CLI sees an empty bucket $BUCKET, but not the policy that this module has given its bucket."
    return 1
}

# The first page of the listing is enough.
case $(ask_s3 list-object-versions --max-keys 1 --no-paginate --query 'length([Versions, DeleteMarkers][])') in
0) is_the_modules_bucket && exit 0 ;;
[1-9])
    echo "The bucket $BUCKET is not empty: it has objects, or old versions of them."
    echo "So it stays, with its policy, versioning and lifecycle rules."
    echo "To keep the backups after a destroy, do nothing more."
    echo "To delete them, empty the bucket in the S3 console, and run this command again."
    exit 1
    ;;
esac

echo "The AWS CLI could not tell whether the bucket $BUCKET is empty. So the bucket stays, with its protection."
echo "To keep the backups after a destroy, do nothing more. Otherwise choose one, and run this command again:"
echo "- Install the AWS CLI, and set AWS_PROFILE to a profile for the bucket's account. The CLI does not get the provider's settings."
echo "- If the S3 console shows that the bucket is empty or deleted, remove this check: terraform state rm 'ADDRESS'."
echo "  This error names the address, which ends with terraform_data.keep_backups[0]."
exit 1
