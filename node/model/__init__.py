"""The environment state that every host holds, as rows; `node.model.state` has the state itself."""

from node.model.accounts import *
from node.model.audit import *
from node.model.authority import *
from node.model.backups import *
from node.model.builds import *
from node.model.cluster import *
from node.model.cluster_upgrades import *
from node.model.containers import *
from node.model.domain_certificates import *
from node.model.drain import *
from node.model.environments import *
from node.model.health import *
from node.model.history import *
from node.model.hosts import *
from node.model.key_rotations import *
from node.model.launch import *
from node.model.pull_tasks import *
from node.model.results import *
from node.model.row import *
from node.model.secrets import *
from node.model.services import *
from node.model.state import *
from node.model.traffic import *
from node.model.upgrades import *
from node.model.volume_backups import *
from node.model.volume_moves import *
