"""Write every generated page, or with --pictures the pictures of the web pages."""

import sys

from scripts.doclib.pages import PAGES, ROOT
from scripts.doclib.pictures import take_pictures

if sys.argv[1:] == ["--pictures"]:
    take_pictures()
else:
    for name, render in PAGES.items():
        (ROOT / name).write_text(render())
        print(name)
