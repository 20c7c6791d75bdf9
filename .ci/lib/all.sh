# shellcheck shell=bash
# The start of the gate and of each part of the long tier. It makes the repository's root the working directory.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

source .ci/lib/steps.sh
source .ci/lib/cargo.sh
source .ci/lib/install.sh
source .ci/lib/clusters.sh

export AWS_EC2_METADATA_DISABLED=true PYTHONPYCACHEPREFIX=$PWD/target/bytecode
# pyenv looks for this file only from the working directory upwards, and tests start Python in temporary folders.
PYENV_VERSION=$(<.python-version)
export PYENV_VERSION
install_python

# The part `simulate` runs the long tests of these crates, and the part `processes` those of all others.
# shellcheck disable=SC2034
simulated_crates=(protocols/ proof/sim proof/checker proof/search proof/figures proof/scenes proof/web)
