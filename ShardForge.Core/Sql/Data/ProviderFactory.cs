using System.Data.Common;

namespace ShardForge.Sql;

/// <summary>What <c>DbProviderFactories.GetFactory(connection)</c> gives. There is one for each data source, because no connection string
/// can name a database in the process.</summary>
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
