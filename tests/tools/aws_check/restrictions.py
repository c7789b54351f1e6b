"""What an account forbids whatever zkboot does. AWS tells most of it only by refusing a call.

The report lists such a step as not played, because a failure would read as a fault of zkboot.
"""

import re

RESTRICTIONS = {  # by the words of AWS's refusal
    "does not support creating load balancers": (
        "This account may not create load balancers yet. Ask AWS Support to allow them, or leave the story `balancer` out."
    ),
    "instances with Unlimited enabled": (
        "This account may not use unlimited CPU credits. Choose a type without credits: TYPE=c7i-flex.large."
    ),
    "not eligible for Free Tier": (
        "This account is on the Free plan, which does not have this instance type. Choose TYPE=t3.small or TYPE=m7i-flex.large."
    ),
    "VcpuLimitExceeded|your current vCPU limit": (
        'The quota of vCPUs is too small. Raise "Running On-Demand Standard instances" in Service Quotas.'
    ),
    "explicit deny in a service control policy|no service control policy allows": (
        "A service control policy forbids a call. Such a policy often allows only some regions: try another AWS_REGION."
    ),
}


def find_restriction(error: Exception) -> str | None:
    """Return what the account forbids and what to do about it, or None if the error shows no such refusal."""
    text = " ".join(str(error).split())  # Terraform wraps its lines
    return next((advice for words, advice in RESTRICTIONS.items() if re.search(words, text)), None)
