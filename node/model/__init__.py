"""The environment state that every host holds, as rows; `node.model.rows` has the state itself."""

from node.model.drain import *
from node.model.health import *
from node.model.history import *
from node.model.launch import *
from node.model.pull_tasks import *
from node.model.results import *
from node.model.row import *
from node.model.rows import *
from node.model.secrets import *
from node.model.upgrade import *
