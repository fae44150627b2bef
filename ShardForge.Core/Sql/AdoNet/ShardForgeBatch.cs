using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Sql;

/// <summary>
/// A batch of SQL commands that run in order. Outside an explicit transaction, the whole batch runs as one transaction. Not thread-safe.
/// </summary>
public sealed class ShardForgeBatch : DbBatch
{
    private CommandExecution? _running;

    /// <summary>The commands of the batch, in execution order.</summary>
    public new ShardForgeBatchCommandCollection BatchCommands { get; } = new();

    /// <inheritdoc/>
    protected override DbBatchCommandCollection DbBatchCommands => BatchCommands;

    /// <summary>
    /// The seconds to wait for a result or for more rows before the batch is cancelled with SQLSTATE 57014. The default is 30, and 0 means
    /// no limit.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is negative.</exception>
    public override int Timeout
    {
        get;
        set
        {
            ArgumentOutOfRangeException.ThrowIfNegative(value);
            field = value;
        }
    } = 30;

    /// <summary>The connection on which the batch runs.</summary>
    public new ShardForgeConnection? Connection { get; set; }

    /// <summary>The data source that opens a new connection for each execution, if the batch has no connection.</summary>
    internal ShardForgeDataSource? Source { get; init; }

    /// <inheritdoc/>
    protected override DbConnection? DbConnection
    {
        get => Connection;
        set => Connection = (ShardForgeConnection?)value;
    }

    /// <inheritdoc/>
    protected override DbTransaction? DbTransaction { get; set; }

    /// <inheritdoc/>
    public override void Cancel() => _running?.Cancel();

    /// <inheritdoc/>
    public override void Prepare()
    {
        // Plans are cached by SQL text, so there is nothing to prepare.
    }

    /// <inheritdoc/>
    public override Task PrepareAsync(CancellationToken cancellationToken = default) =>
        cancellationToken.IsCancellationRequested ? Task.FromCanceled(cancellationToken) : Task.CompletedTask;

    /// <inheritdoc/>
    protected override DbBatchCommand CreateDbBatchCommand() => new ShardForgeBatchCommand();

    private async Task<ShardForgeDataReader> ExecuteAsync(CommandBehavior behavior, CancellationToken cancellationToken)
    {
        ShardForgeBatchCommand[] commands = [.. BatchCommands.All];
        (string, ShardForgeParameterCollection)[] texts =
            Array.ConvertAll(commands, static command => (ShardForgeCommand.RequireText(command.CommandText), command.Parameters));
        cancellationToken.ThrowIfCancellationRequested();
        foreach (ShardForgeBatchCommand command in commands)
            command.ChangedCount = -1;
        ShardForgeConnection connection = Connection
            ?? await (Source ?? throw new InvalidOperationException("The batch has no connection."))
                .OpenConnectionAsync(cancellationToken).ConfigureAwait(false);
        if (Connection is null)
            behavior |= CommandBehavior.CloseConnection;
        return await ShardForgeCommand.RunAsync(
            connection, texts, Timeout, behavior, started => _running = started, commands, cancellationToken).ConfigureAwait(false);
    }

    /// <inheritdoc/>
    protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) =>
        Synchronous.Run(() => ExecuteAsync(behavior, CancellationToken.None));

    /// <inheritdoc/>
    protected override async Task<DbDataReader> ExecuteDbDataReaderAsync(CommandBehavior behavior, CancellationToken cancellationToken) =>
        await ExecuteAsync(behavior, cancellationToken).ConfigureAwait(false);

    /// <inheritdoc/>
    public override int ExecuteNonQuery() => Synchronous.Run(() => ExecuteNonQueryAsync());

    /// <inheritdoc/>
    public override async Task<int> ExecuteNonQueryAsync(CancellationToken cancellationToken = default)
    {
        ShardForgeDataReader reader = await ExecuteAsync(CommandBehavior.Default, cancellationToken).ConfigureAwait(false);
        await using (reader.ConfigureAwait(false))
            await reader.RunToEndAsync().ConfigureAwait(false);
        return reader.RecordsAffected;
    }

    /// <inheritdoc/>
    public override object? ExecuteScalar() => Synchronous.Run(() => ExecuteScalarAsync());

    /// <inheritdoc/>
    public override async Task<object?> ExecuteScalarAsync(CancellationToken cancellationToken = default)
    {
        ShardForgeDataReader reader = await ExecuteAsync(CommandBehavior.Default, cancellationToken).ConfigureAwait(false);
        await using (reader.ConfigureAwait(false))
        {
            object? value = await reader.ReadAsync(cancellationToken).ConfigureAwait(false) && reader.FieldCount > 0
                ? reader.GetValue(0) : null;
            await reader.RunToEndAsync().ConfigureAwait(false);
            return value;
        }
    }
}

/// <summary>One command of a batch.</summary>
public sealed class ShardForgeBatchCommand : DbBatchCommand
{
    /// <summary>Creates a batch command with the given SQL text.</summary>
    public ShardForgeBatchCommand(string commandText = "") => CommandText = commandText;

    /// <inheritdoc/>
    [AllowNull]
    public override string CommandText { get; set => field = value ?? ""; }

    /// <summary>Always <c>CommandType.Text</c>. Setting another value throws <see cref="NotSupportedException"/>.</summary>
    public override CommandType CommandType
    {
        get => CommandType.Text;
        set
        {
            if (value != CommandType.Text)
                throw new NotSupportedException($"A command of type {value} is not supported.");
        }
    }

    /// <summary>The number of rows that this command changed in the last execution, or -1 if it has no data-modifying statement.</summary>
    public override int RecordsAffected => (int)Math.Min(ChangedCount, int.MaxValue);

    internal long ChangedCount { get; set; } = -1;

    /// <summary>The values of the command's parameters.</summary>
    public new ShardForgeParameterCollection Parameters { get; } = new();

    /// <inheritdoc/>
    protected override DbParameterCollection DbParameterCollection => Parameters;

    /// <inheritdoc/>
    public override bool CanCreateParameter => true;

    /// <inheritdoc/>
    public override DbParameter CreateParameter() => new ShardForgeParameter();
}

/// <summary>The commands of a batch, in execution order.</summary>
public sealed class ShardForgeBatchCommandCollection : DbBatchCommandCollection
{
    private readonly List<ShardForgeBatchCommand> _commands = [];

    internal ShardForgeBatchCommandCollection()
    {
    }

    internal IReadOnlyList<ShardForgeBatchCommand> All => _commands;

    /// <inheritdoc/>
    public override int Count => _commands.Count;

    /// <inheritdoc/>
    public override bool IsReadOnly => false;

    /// <inheritdoc/>
    public override void Add(DbBatchCommand item) => _commands.Add((ShardForgeBatchCommand)item);

    /// <inheritdoc/>
    public override void Clear() => _commands.Clear();

    /// <inheritdoc/>
    public override bool Contains(DbBatchCommand item) => IndexOf(item) >= 0;

    /// <inheritdoc/>
    public override void CopyTo(DbBatchCommand[] array, int arrayIndex) =>
        ((System.Collections.ICollection)_commands).CopyTo(array, arrayIndex);

    /// <inheritdoc/>
    public override IEnumerator<DbBatchCommand> GetEnumerator() => _commands.GetEnumerator();

    /// <inheritdoc/>
    public override int IndexOf(DbBatchCommand item) => _commands.IndexOf((ShardForgeBatchCommand)item);

    /// <inheritdoc/>
    public override void Insert(int index, DbBatchCommand item) => _commands.Insert(index, (ShardForgeBatchCommand)item);

    /// <inheritdoc/>
    public override bool Remove(DbBatchCommand item) => _commands.Remove((ShardForgeBatchCommand)item);

    /// <inheritdoc/>
    public override void RemoveAt(int index) => _commands.RemoveAt(index);

    /// <inheritdoc/>
    protected override DbBatchCommand GetBatchCommand(int index) => _commands[index];

    /// <inheritdoc/>
    protected override void SetBatchCommand(int index, DbBatchCommand batchCommand) =>
        _commands[index] = (ShardForgeBatchCommand)batchCommand;
}
