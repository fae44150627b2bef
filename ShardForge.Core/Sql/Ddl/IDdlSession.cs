using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl;

/// <summary>What DDL statements need from their session.</summary>
internal interface IDdlSession : IPlannerSession
{
    SchemaChangeService SchemaChanges { get; }

    /// <summary>Creates a run that can check constraints and start other statements, such as the query of a materialized view.</summary>
    StatementRun CreateRun(CatalogImage catalog, TransactionStore store, EvaluationContext evaluation, CancellationToken cancellationToken);
}
