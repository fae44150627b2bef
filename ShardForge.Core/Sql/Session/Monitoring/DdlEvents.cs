using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Monitoring;

/// <summary>Writes DDL statements into the cluster's event history, and at their commit into the audit log.</summary>
internal static class DdlEvents
{
    /// <summary>Records a statement that has succeeded. <paramref name="before"/> is the catalog that it ran on.</summary>
    public static void Write(SqlSession session, ParsedStatement parsed, CatalogImage before, TransactionStore store)
    {
        // Temporary objects would soon push everything else out of the history.
        if (!store.HasChangedCatalog || IsAboutTemporary(parsed.Statement, before, session.Settings.TemporarySchema))
            return;
        store.Client.Events.WriteDdl(store.Transaction, store.CatalogAt,
            StatementText.WithoutPasswords(parsed.Text, EventHistory.TextLengthMax), session.Settings.Identity.CurrentUser.Name,
            session.DatabaseName, StatementClasses.IsAboutAccess(parsed.Statement));
        session.Audit.NoteDdl(store, parsed.Text);
    }

    private static bool IsAboutTemporary(Statement statement, CatalogImage catalog, string? own)
    {
        return TemporaryNames.FindName(statement) is not null || statement switch
        {
            Drop { Kind: ObjectKind.Schema } drop => drop.Names.All(static name => SchemaNames.IsTemporary(name.Name)),
            Drop { Kind: ObjectKind.Table or ObjectKind.View or ObjectKind.Sequence or ObjectKind.Index } drop => drop.Names.All(IsOwn),
            Truncate truncate => truncate.Tables.All(table => IsOwn(table.Name)),
            Alter { Kind: ObjectKind.Table } alter => IsOwn(alter.Name),
            CreateIndex create => IsOwn(create.Table),
            _ => false,
        };

        bool IsOwn(ObjectName name) =>
            own is not null && (name.Schema is null or "pg_temp" || name.Schema == own) && catalog.IsTaken(own, name.Name);
    }
}
