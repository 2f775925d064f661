"""What ACLs and settings need to know of a login."""
import base64
import hashlib


def digest_id(login: str) -> str:
    """The ID in an ACL for USER:PASSWORD."""
    return f"{login.partition(':')[0]}:{base64.b64encode(hashlib.sha1(login.encode()).digest()).decode()}"
