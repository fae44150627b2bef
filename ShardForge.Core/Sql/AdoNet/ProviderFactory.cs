using System.Data.Common;

namespace ShardForge.Sql;

/// <summary>
/// The factory that <c>DbProviderFactories.GetFactory(connection)</c> returns. Each data source has its own, because a connection string
/// cannot identify an in-process database.
/// </summary>
internal sealed class ProviderFactory(ShardForgeDataSource source) : DbProviderFactory
{
    public override bool CanCreateBatch => true;

    public override DbConnection CreateConnection() => source.CreateConnection();

    public override DbCommand CreateCommand() => new ShardForgeCommand();

    public override DbParameter CreateParameter() => new ShardForgeParameter();

    public override DbBatch CreateBatch() => new ShardForgeBatch();

    public override DbBatchCommand CreateBatchCommand() => new ShardForgeBatchCommand();

    public override DbConnectionStringBuilder CreateConnectionStringBuilder() => [];

    public override DbDataAdapter CreateDataAdapter() => new DataAdapter();

    private sealed class DataAdapter : DbDataAdapter;
}
