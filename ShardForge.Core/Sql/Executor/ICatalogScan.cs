using ShardForge.Sql.Catalog;

namespace ShardForge.Sql.Executor;

/// <summary>The scan of a system relation.</summary>
internal interface ICatalogScan
{
    /// <summary>Whether the rows, and all columns that the scan fills, are the same for every session with the same catalog.</summary>
    bool DependsOnlyOnCatalog { get; }

    CatalogImage CatalogOf(StatementRun run);
}
