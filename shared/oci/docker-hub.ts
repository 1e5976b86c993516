/** The host of Docker Hub's registry API. */
export const DOCKER_HUB = "registry-1.docker.io";

const ALIASES: readonly string[] = ["docker.io", "index.docker.io", DOCKER_HUB];

export function isDockerHub(host: string): boolean {
  return ALIASES.includes(host);
}
