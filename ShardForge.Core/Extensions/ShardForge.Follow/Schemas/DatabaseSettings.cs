using System.Text.RegularExpressions;
using Npgsql;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

/// <summary>The settings and privileges of a database, and the settings of roles in it, which a dump of its schema lacks.</summary>
internal sealed partial class DatabaseSettings
{
    // No role can have this name. It stands for all of them, in privileges and in the settings of the database itself.
    private const string Public = "public";

    // Teams turn this on at the source to stop their writers. The target has to take writes.
    private const string ReadOnly = "default_transaction_read_only";

    /// <summary>The settings that change what a statement means, and that a server's configuration may have too.</summary>
    private static readonly string[] s_meaningful =
        ["search_path", "timezone", "datestyle", "intervalstyle", "default_text_search_config", "default_transaction_isolation"];

    private readonly Dictionary<(string Role, string Name), string> _values = [];
    private HashSet<(string Grantee, string Privilege)> _grants = [];

    public static async Task<DatabaseSettings> ReadAsync(Link link)
    {
        // A role's setting for this database comes after its general one, and replaces it. The order is PostgreSQL's.
        DatabaseSettings settings = new();
        foreach (string?[] row in await link.QueryAsync($"""
            select coalesce(rolname, '{Public}'), unnest(setconfig) from pg_db_role_setting left join pg_roles r on r.oid = setrole
            where setdatabase in (0, (select oid from pg_database where datname = current_database())) order by setdatabase
            """))
        {
            if (row[1]!.Split('=', 2) is [string name, string value] && !name.Equals(ReadOnly, StringComparison.OrdinalIgnoreCase))
                settings._values[(row[0]!, name.ToLowerInvariant())] = value;
        }

        settings._grants = [.. (await link.QueryAsync($"""
            select case when grantee = 0 then '{Public}' else pg_get_userbyid(grantee) end, privilege_type
            from pg_database, aclexplode(coalesce(datacl, acldefault('d', datdba))) where datname = current_database() and grantee <> datdba
            """)).Select(static row => (row[0]!, row[1]!))];
        return settings;
    }

    /// <summary>Gives the target what the source has, in the target's open transaction, and names what it cannot take.</summary>
    public static async Task CarryAsync(Link source, Link target, bool noOwner, Findings findings, CancellationToken cancellationToken)
    {
        DatabaseSettings ours = await ReadAsync(source), theirs = await ReadAsync(target);
        await ours.AddServerDefaultsAsync(source, target, cancellationToken);
        HashSet<string> roles = [.. await target.ListAsync("select rolname from pg_roles")];
        string database = Link.Quote((await target.ScalarAsync("select current_database()"))!);
        foreach (((string role, string name), string value) in ours._values)
        {
            string what = Describe(role, name), holder = role == Public ? "" : $"role {Link.Quote(role)} in ";
            if (theirs._values.TryGetValue((role, name), out string? own))
            {
                if (own != value && s_meaningful.Contains(name))
                    findings.Difference($"The target has its own value of the {what}, which is not the source's. Reset it there.");
                else if (own != value)
                    findings.Note($"The target keeps its own value of the {what}, which is not the source's.");
            }
            else if (role != Public && !roles.Contains(role))
            {
                findings.Note($"The {what} is not carried, because the target lacks that role.");
            }
            else if (await target.TryAsync(() => target.ExecuteAsync(
                $"alter {holder}database {database} set {string.Join('.', name.Split('.').Select(Link.Quote))} = {ToSql(name, value)}"))
                is not { } refusal)
            {
                findings.Note($"The target gets the {what}.");
            }
            else if (s_meaningful.Contains(name) || refusal.SqlState == PostgresErrorCodes.InsufficientPrivilege)
            {
                findings.Difference($"The target refuses the {what}: {refusal.Reason}");
            }
            else
            {
                findings.Note($"The target does without the {what} ({refusal.Reason}).");
            }
        }

        foreach ((string statement, string role) in await ours.ListGrantsAsync(theirs, source, target, database))
        {
            if (noOwner)
                findings.Note($"The database's privileges are not carried with --no-owner. The source has: {statement}");
            else if (role != Public && !roles.Contains(role))
                findings.Difference($"The target lacks the role {role} for \"{statement}\". Create it, or pass --no-owner.");
            else if (await target.TryAsync(() => target.ExecuteAsync(statement)) is { } refusal)
                findings.Difference($"The target refuses \"{statement}\": {refusal.Reason}");
        }
    }

    /// <summary>Whether an object's name is one of those that <see cref="AddTo"/> gives.</summary>
    public static bool IsOwn(string name) =>
        name.StartsWith("setting ", StringComparison.Ordinal) || name.EndsWith(" on the database", StringComparison.Ordinal);

    /// <summary>Adds each setting and privilege as an object, so that a later change is noticed like any DDL.</summary>
    public void AddTo(Definitions definitions)
    {
        foreach (((string role, string name), string value) in _values)
            definitions.AddValue(Describe(role, name), value);
        foreach ((string grantee, string privilege) in _grants)
            definitions.AddValue($"privilege {privilege} of {grantee} on the database", "");
    }

    /// <summary>Returns those settings of a role on which the value of an expression can depend.</summary>
    public KeyValuePair<string, string>[] Of(string role) => [.. _values
        .Where(entry => entry.Key.Role == role && (s_meaningful.Contains(entry.Key.Name) || entry.Key.Name.Contains('.')))
        .Select(static entry => KeyValuePair.Create(entry.Key.Name, entry.Value))];

    private static string Describe(string role, string name) =>
        $"setting {name} of the {(role == Public ? "database" : $"role {role}")}";

    // SET quotes each of its arguments as a name for these lists, so the stored text has to be taken apart.
    private static string ToSql(string name, string value) =>
        (name is "search_path" or "temp_tablespaces" || name.EndsWith("_libraries", StringComparison.Ordinal))
        && ListItem().Matches(value) is { Count: > 0 } items
            ? string.Join(", ", items.Select(static item => Link.Literal(item.Groups["quoted"].Success
                ? item.Groups["quoted"].Value.Replace("\"\"", "\"", StringComparison.Ordinal) : item.Value.ToLowerInvariant())))
            : Link.Literal(value);

    private static async Task<string?[]> ReadDefaultsAsync(Link link, CancellationToken cancellationToken)
    {
        await using Link plain = await link.Endpoint.OpenAsync("shardforge follow", SessionKind.Application, cancellationToken);
        return (await plain.QueryAsync(
            $"select {string.Join(", ", s_meaningful.Select(static name => $"current_setting('{name}')"))}, session_user"))[0];
    }

    [GeneratedRegex("""
        "(?<quoted>([^"]|"")*)"|[^\s,]+
        """, RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex ListItem();

    // An application relies on the time zone of postgresql.conf as much as on that of its database.
    private async Task AddServerDefaultsAsync(Link source, Link target, CancellationToken cancellationToken)
    {
        string?[] ours = await ReadDefaultsAsync(source, cancellationToken), theirs = await ReadDefaultsAsync(target, cancellationToken);
        foreach ((int at, string name) in s_meaningful.Index())
        {
            if (Normalize(ours[at]) != Normalize(theirs[at]) && !_values.ContainsKey((ours[^1]!, name)))
                _values.TryAdd((Public, name), ours[at]!);
        }

        static string? Normalize(string? value) => value is "Etc/UTC" or "GMT" or "Etc/GMT" ? "UTC" : value;
    }

    private async Task<List<(string Statement, string Role)>> ListGrantsAsync(
        DatabaseSettings theirs, Link source, Link target, string database)
    {
        const string Owner = "select rolname, rolsuper from pg_database join pg_roles r on r.oid = datdba "
            + "where datname = current_database()";
        List<(string, string)> statements = [];
        if ((await source.QueryAsync(Owner))[0] is [string owner, "f"] && (await target.QueryAsync(Owner))[0] is [_, "t"])
            statements.Add(($"alter database {database} owner to {Link.Quote(owner)}", owner));
        foreach ((_, string privilege) in theirs._grants.Except(_grants).Where(static grant => grant.Grantee == Public))
            statements.Add(($"revoke {privilege} on database {database} from public", Public));
        foreach ((string role, string privilege) in _grants.Except(theirs._grants).Where(static grant => grant.Grantee != Public))
            statements.Add(($"grant {privilege} on database {database} to {Link.Quote(role)}", role));
        return statements;
    }
}
