/** Returns the title of a table's last column, or none if no row was written with an OIDC token. */
export function tokenSubjectColumn(rows: readonly { readonly tokenSubject?: string }[]): readonly string[] {
  return rows.some(({ tokenSubject }) => tokenSubject !== undefined) ? ["TOKEN SUBJECT"] : [];
}
