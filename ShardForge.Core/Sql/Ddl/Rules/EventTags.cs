using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Rules;

/// <summary>The command tags for which event triggers fire.</summary>
internal static class EventTags
{
    // These are PostgreSQL's, so that a filter may also name a command that does not exist here.
    private static readonly string[] s_kinds =
    [
        "AGGREGATE", "CAST", "COLLATION", "CONVERSION", "DOMAIN", "EXTENSION", "FOREIGN DATA WRAPPER", "FOREIGN TABLE", "FUNCTION", "INDEX",
        "LANGUAGE", "MATERIALIZED VIEW", "OPERATOR", "OPERATOR CLASS", "OPERATOR FAMILY", "POLICY", "PROCEDURE", "PUBLICATION", "ROUTINE",
        "RULE", "SCHEMA", "SEQUENCE", "SERVER", "STATISTICS", "SUBSCRIPTION", "TABLE", "TEXT SEARCH CONFIGURATION",
        "TEXT SEARCH DICTIONARY", "TEXT SEARCH PARSER", "TEXT SEARCH TEMPLATE", "TRANSFORM", "TRIGGER", "TYPE", "USER MAPPING", "VIEW",
        "ACCESS METHOD", "CONSTRAINT",
    ];

    private static readonly string[] s_others =
    [
        "ALTER DEFAULT PRIVILEGES", "ALTER LARGE OBJECT", "COMMENT", "CREATE TABLE AS", "DROP OWNED", "GRANT", "IMPORT FOREIGN SCHEMA",
        "REFRESH MATERIALIZED VIEW", "REVOKE", "SECURITY LABEL", "SELECT INTO",
    ];

    private static readonly string[] s_withoutEvents =
    [
        "ALTER SYSTEM", "ANALYZE", "BEGIN", "CALL", "CHECKPOINT", "CLUSTER", "COMMIT", "COPY", "DELETE", "DO", "EXPLAIN", "GRANT ROLE",
        "INSERT", "LISTEN", "LOCK TABLE", "MERGE", "NOTIFY", "REASSIGN OWNED", "REINDEX", "RESET", "REVOKE ROLE", "ROLLBACK", "SELECT",
        "SET", "SHOW", "TRUNCATE TABLE", "UPDATE", "VACUUM",
    ];

    /// <summary>Checks a tag of a WHEN clause, and returns it in upper case.</summary>
    public static string Check(string written, string occasion)
    {
        string tag = written.ToUpperInvariant();
        string? kind = tag.Split(' ', 2) is ["CREATE" or "ALTER" or "DROP", var rest] ? rest : null;
        if (occasion == EventTrigger.Rewrite ? tag is "ALTER TABLE" or "ALTER TYPE" or "ALTER MATERIALIZED VIEW"
            : s_others.Contains(tag, StringComparer.Ordinal) || s_kinds.Contains(kind, StringComparer.Ordinal))
        {
            return tag;
        }

        throw occasion == EventTrigger.Rewrite || kind is "DATABASE" or "EVENT TRIGGER" or "ROLE" or "TABLESPACE"
            || s_withoutEvents.Contains(tag, StringComparer.Ordinal)
            ? new SqlException(SqlState.FeatureNotSupported, $"event triggers are not supported for {written}")
            : new SqlException(SqlState.SyntaxError, $"filter value \"{written}\" not recognized for filter variable \"tag\"");
    }

    /// <summary>Returns the tag of a DDL statement, or null if it fires no event triggers.</summary>
    public static string? Of(ParsedStatement parsed) => parsed.Statement switch
    {
        // The node's own statements have no text. It drops a session's temporary schema as a superuser, and nothing may prevent that.
        _ when parsed.Text.Length == 0 => null,
        Alter alter => Of("ALTER", alter.Kind),
        DropAbsent drop => $"DROP {drop.Kind.ToUpperInvariant()}",
        Drop drop => Of("DROP", drop.Kind),
        Comment comment => Of("COMMENT", comment.Kind) is null ? null : "COMMENT",
        Grant grant => grant.Kind is null or ObjectKind.Database ? null : grant.IsRevoke ? "REVOKE" : "GRANT",
        RowRuleStatement rule =>
            Of(rule is DropRowRule ? "DROP" : rule is RenameRowRule or DefinePolicy { IsNew: false } ? "ALTER" : "CREATE", rule.Kind),
        CreateRoutine create => Of("CREATE", create.IsProcedure ? ObjectKind.Procedure : create.Kind),
        CreateTextSearch create => Of("CREATE", create.Kind),
        CreateTableAs create => create.IsMaterializedView ? "CREATE MATERIALIZED VIEW"
            : parsed.Text.StartsWith("create", StringComparison.OrdinalIgnoreCase) ? "CREATE TABLE AS" : "SELECT INTO",
        CreateTable => "CREATE TABLE",
        CreateIndex => "CREATE INDEX",
        CreateView => "CREATE VIEW",
        CreateSchema => "CREATE SCHEMA",
        CreateSequence => "CREATE SEQUENCE",
        CreateEnum or CreateComposite or CreateRange => "CREATE TYPE",
        CreateDomain => "CREATE DOMAIN",
        CreateCollation => "CREATE COLLATION",
        CreateExtension => "CREATE EXTENSION",
        CreatePublication => "CREATE PUBLICATION",
        CreateStatistics => "CREATE STATISTICS",
        AlterStatistics statistics => statistics.Change.Name == "comment" ? "COMMENT" : "ALTER STATISTICS",
        DropStatistics => "DROP STATISTICS",
        AlterSequence => "ALTER SEQUENCE",
        AddEnumLabel or RenameEnumLabel => "ALTER TYPE",
        AlterDefaultPrivileges => "ALTER DEFAULT PRIVILEGES",
        RefreshView => "REFRESH MATERIALIZED VIEW",
        DropOwned => "DROP OWNED",
        _ => null,
    };

    private static string? Of(string verb, ObjectKind kind) => kind is ObjectKind.Database or ObjectKind.Role or ObjectKind.EventTrigger
        ? null : $"{verb} {NamedObject.WordOf(kind).ToUpperInvariant()}";
}
