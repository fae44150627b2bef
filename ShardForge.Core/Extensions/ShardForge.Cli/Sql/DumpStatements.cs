using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Admin;
using ShardForge.Cli.Input;

namespace ShardForge.Cli.Sql;

/// <summary>
/// Identifies the statements of a script to skip, because they concern the file's encoding or the server that pg_dump read.
/// </summary>
/// <param name="admin">The cluster that the script runs on.</param>
/// <param name="encoding">The encoding in which the script is read.</param>
internal sealed partial class DumpStatements(IClusterAdmin admin, Encoding encoding)
{
    private const RegexOptions Options = RegexOptions.IgnoreCase | RegexOptions.CultureInvariant | RegexOptions.ExplicitCapture;
    private const int MatchMillisecondsMax = 10_000;

    private string? _database;      // the database of a dump with --create
    private bool? _hasPostgresRole;

    /// <summary>Returns the reason for skipping a statement, or null if it should run.</summary>
    /// <param name="statement">The statement.</param>
    /// <param name="isDump">Whether pg_dump wrote the script.</param>
    /// <param name="isInDefault">Whether the session is in the default database.</param>
    /// <param name="sql">The script's session.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public async Task<string?> FindReasonAsync(
        ScriptItem statement, bool isDump, bool isInDefault, IAdminSqlSession sql, CancellationToken cancellationToken)
    {
        if (statement.Head is ["SET", "CLIENT_ENCODING", ..] && TextEncoding.FindDeclared(statement.Text) is not null and not UTF8Encoding)
            return $"SET client_encoding is left out: the script is read as {encoding.WebName} and sent as UTF-8.";
        if (!isDump || statement.Head is not ["CREATE" or "DROP" or "ALTER" or "COMMENT" or "GRANT" or "REVOKE", ..])
            return null;
        if (AboutDatabase().Match(statement.Text) is { Success: true } about)
        {
            // A dump with --create goes into the default database of a cluster that is still empty.
            string name = Unquote(about.Groups["name"].Value);
            if (_database is null && isInDefault && statement.Head[0] is "CREATE" or "DROP"
                && (await admin.GetTablesAsync(database: null, cancellationToken)).Count == 0
                && !await HasRowsAsync(sql, "select 1 from pg_catalog.pg_database where oid >= 16384", cancellationToken))
            {
                _database = name;
            }

            if (name == _database)
                return $"Statements about the database {name} are left out: the dump goes into the cluster's own.";
        }

        // Ownership is skipped only if the owner is postgres, which the administrator replaces. Skipping it for another owner would make
        // that owner's SECURITY DEFINER functions run as the administrator.
        if (!OwnerIsPostgres().IsMatch(statement.Text))
            return null;
        _hasPostgresRole ??= await HasRowsAsync(sql, "select 1 from pg_catalog.pg_roles where rolname = 'postgres'", cancellationToken);
        return _hasPostgresRole.Value ? null : "OWNER TO postgres is left out: there is no such role, so the administrator is the owner.";
    }

    /// <summary>Returns the database that <c>\connect</c> names, or null for the default one.</summary>
    /// <exception cref="InvalidDataException">The command names another user or server.</exception>
    public async Task<string?> FindDatabaseAsync(ScriptItem command, string? current, CancellationToken cancellationToken)
    {
        if (Connect().Match(command.Text) is not { Success: true } connect)
            throw new InvalidDataException($"Line {command.Line}: {SqlCell.Show(command.Text)} cannot be done. Name only a database.");
        string name = Unquote(connect.Groups["name"].Value), cluster = (await admin.GetStatusAsync(cancellationToken)).Cluster;
        return name is "" or "-" ? current : name == "postgres" || name == cluster || name == _database ? null : name;
    }

    private static async Task<bool> HasRowsAsync(IAdminSqlSession sql, string query, CancellationToken cancellationToken) =>
        (await sql.RunAsync(query, cancellationToken).ToListAsync(cancellationToken)).Exists(static part => part.Rows.Count > 0);

    private static string Unquote(string name) => name is ['"', .. string bare, '"'] ? bare.Replace("\"\"", "\"") : name;

    [GeneratedRegex("""^(CREATE|ALTER|DROP|COMMENT ON|(GRANT|REVOKE) [A-Z, ]+ ON) DATABASE (IF EXISTS )?(?<name>("[^"]*")+|[^\s;]+)""",
        Options, MatchMillisecondsMax)]
    private static partial Regex AboutDatabase();

    [GeneratedRegex("""^ALTER .* OWNER TO "?postgres"?;$""", Options, MatchMillisecondsMax)]
    private static partial Regex OwnerIsPostgres();

    // pg_dump writes a name with unusual characters as: \connect -reuse-previous=on "dbname='my-db'"
    [GeneratedRegex("""^\\\w+(\s+(-reuse-previous=on "dbname='(?<name>[^']*)'"|(?<name>("[^"]*")+|[^\s;]+)))?\s*;?$""",
        Options, MatchMillisecondsMax)]
    private static partial Regex Connect();
}
