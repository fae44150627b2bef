using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Monitoring;

/// <summary>Classifies statements for the audit log and the event history.</summary>
internal static class StatementClasses
{
    /// <summary>Returns the lowest <c>log_statement</c> that logs a statement.</summary>
    /// <param name="statement">The statement.</param>
    /// <param name="prepared">What an EXECUTE in it runs, or null.</param>
    /// <remarks>The classes are PostgreSQL's, except that a query with a data-modifying CTE counts as the change that it is.</remarks>
    public static StatementLogLevel LevelOf(Statement statement, Statement? prepared) => statement switch
    {
        Execute when prepared is not null => LevelOf(prepared, prepared: null),
        Prepare prepare => LevelOf(prepare.Statement.Statement, prepared: null),
        Explain explain when explain.Options.Any(Analyzes) => LevelOf(explain.Statement, prepared),
        Copy { Source: { } source } => LevelOf(source, prepared: null),
        Insert or Update or Delete or Merge or Truncate or Copy { IsFrom: true } => StatementLogLevel.Mod,
        Query { With: { } with } when with.Tables.Any(static table => table.Body is not Query) => StatementLogLevel.Mod,
        Reindex => StatementLogLevel.All,
        _ => DdlRunner.CanRun(statement) || DatabaseRunner.CanRun(statement) ? StatementLogLevel.Ddl : StatementLogLevel.All,
    };

    /// <summary>Whether DDL changes a role, a privilege, an owner, a policy, or the settings of a role or a database.</summary>
    public static bool IsAboutAccess(Statement statement) =>
        statement is DefineRole or Grant or AlterDefaultPrivileges or ReassignOwned or DropOwned or AlterSettings
            or Drop { Kind: ObjectKind.Role } or Alter { Kind: ObjectKind.Role } or RowRuleStatement { Kind: ObjectKind.Policy }
        || (statement is Alter alter && alter.Actions.Any(static action => action is SetOwner or SetRowSecurity));

    private static bool Analyzes(OptionItem option) =>
        option.Name is "analyze" or "analyse" && option.Value?.ToUpperInvariant() is not ("FALSE" or "OFF" or "0");
}
