using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql;

/// <summary>
/// One or more SQL statements with their parameters. Outside an explicit transaction, statements separated by semicolons run as one
/// transaction (autocommit). Not thread-safe, except for <c>Cancel</c>.
/// </summary>
/// <example><code>
/// await using ShardForgeCommand command = connection.CreateCommand();
/// command.CommandText = "select name from users where id = @id";
/// command.Parameters.AddWithValue("id", 42);
/// string? name = await command.ExecuteScalarAsync() as string;
/// </code></example>
public sealed class ShardForgeCommand : DbCommand
{
    private readonly bool _ownsConnection;
    private ShardForgeConnection? _connection;
    private CommandExecution? _running;
    private Action<CommandExecution>? _started;

    /// <summary>Creates a command without a connection.</summary>
    public ShardForgeCommand()
    {
    }

    /// <summary>Creates a command that runs on the given connection.</summary>
    public ShardForgeCommand(string commandText, ShardForgeConnection connection) : this(commandText, connection, ownsConnection: false)
    {
    }

    internal ShardForgeCommand(string commandText, ShardForgeConnection connection, bool ownsConnection)
    {
        CommandText = commandText;
        _connection = connection;
        _ownsConnection = ownsConnection;
    }

    /// <inheritdoc/>
    [AllowNull]
    public override string CommandText { get; set => field = value ?? ""; } = "";

    /// <summary>
    /// The seconds to wait for a result or for more rows before the statement is cancelled with SQLSTATE 57014. The default is 30, and 0
    /// means no limit.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is negative.</exception>
    public override int CommandTimeout
    {
        get;
        set
        {
            ArgumentOutOfRangeException.ThrowIfNegative(value);
            field = value;
        }
    } = 30;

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

    /// <inheritdoc/>
    public override bool DesignTimeVisible { get; set; }

    /// <inheritdoc/>
    public override UpdateRowSource UpdatedRowSource { get; set; }

    /// <summary>The values of the command's parameters.</summary>
    public new ShardForgeParameterCollection Parameters { get; } = new();

    /// <inheritdoc/>
    protected override DbParameterCollection DbParameterCollection => Parameters;

    /// <inheritdoc/>
    protected override DbConnection? DbConnection
    {
        get => _connection;
        set => _connection = (ShardForgeConnection?)value;
    }

    /// <summary>Has no effect: a command always runs in its connection's current transaction.</summary>
    protected override DbTransaction? DbTransaction { get; set; }

    /// <summary>
    /// Cancels the running statement, which fails with SQLSTATE 57014. Does nothing if none is running. Any thread may call it.
    /// </summary>
    public override void Cancel() => _running?.Cancel();

    /// <inheritdoc/>
    /// <remarks>Calling this method is optional, because plans are always cached by SQL text.</remarks>
    public override void Prepare() => RequireText(CommandText);

    internal static string RequireText(string text) =>
        text.Length > 0 ? text : throw new InvalidOperationException("CommandText property has not been initialized.");

    /// <inheritdoc/>
    protected override DbParameter CreateDbParameter() => new ShardForgeParameter();

    /// <inheritdoc/>
    public override int ExecuteNonQuery() => Synchronous.Run(() => ExecuteNonQueryAsync(CancellationToken.None));

    /// <summary>Runs all statements of the command.</summary>
    /// <returns>The number of rows changed, or -1 if the command has no data-modifying statement.</returns>
    /// <exception cref="ShardForgeSqlException">A statement failed.</exception>
    public override async Task<int> ExecuteNonQueryAsync(CancellationToken cancellationToken)
    {
        ShardForgeConnection connection = RequireConnection();
        if (cancellationToken.IsCancellationRequested)
            return await Task.FromCanceled<int>(cancellationToken).ConfigureAwait(false);
        if (_ownsConnection)
            connection = await connection.Source.OpenConnectionAsync(cancellationToken).ConfigureAwait(false);
        RequireNoReader(connection);
        try
        {
            using CommandExecution texts = _running =
                new(connection, [(CommandText, Parameters)], CommandTimeout, batch: null, cancellationToken);
            long count = -1;
            texts.StartClock();
            while (await texts.NextAsync().ConfigureAwait(false) is { } result)
            {
                if (result.ChangedCount >= 0)
                    count = Math.Max(count, 0) + result.ChangedCount;
                if (result.HasRows)
                    await texts.DiscardRowsAsync(result).ConfigureAwait(false);
            }

            return (int)Math.Min(count, int.MaxValue);
        }
        catch (SqlException error)
        {
            throw new ShardForgeSqlException(error);
        }
        finally
        {
            if (_ownsConnection)
                connection.Close();
        }
    }

    /// <inheritdoc/>
    public override object? ExecuteScalar() => Synchronous.Run(() => ExecuteScalarAsync(CancellationToken.None));

    /// <summary>Runs all statements of the command and returns one value.</summary>
    /// <returns>The first column of the first row (<c>DBNull.Value</c> for NULL), or null if there is no row.</returns>
    /// <exception cref="ShardForgeSqlException">A statement failed.</exception>
    public override async Task<object?> ExecuteScalarAsync(CancellationToken cancellationToken)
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

    /// <summary>
    /// Runs the statements up to the first one that returns rows. The rest run as the reader moves to their results or is closed. The
    /// connection accepts no other command while the reader is open.
    /// </summary>
    /// <exception cref="ShardForgeSqlException">A statement failed.</exception>
    public new Task<ShardForgeDataReader> ExecuteReaderAsync(CancellationToken cancellationToken = default) =>
        ExecuteAsync(CommandBehavior.Default, cancellationToken).AsTask();

    /// <inheritdoc/>
    protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) =>
        Synchronous.Run(() => ExecuteAsync(behavior, CancellationToken.None).AsTask());

    /// <inheritdoc/>
    protected override Task<DbDataReader> ExecuteDbDataReaderAsync(CommandBehavior behavior, CancellationToken cancellationToken)
    {
        try
        {
            ValueTask<ShardForgeDataReader> reader = ExecuteAsync(behavior, cancellationToken);
            return reader.IsCompletedSuccessfully ? Task.FromResult<DbDataReader>(reader.Result) : WaitAsync(reader);
        }
        catch (Exception error)
        {
            return WaitAsync(ValueTask.FromException<ShardForgeDataReader>(error));
        }

        static async Task<DbDataReader> WaitAsync(ValueTask<ShardForgeDataReader> reader) => await reader.ConfigureAwait(false);
    }

    private ValueTask<ShardForgeDataReader> ExecuteAsync(CommandBehavior behavior, CancellationToken cancellationToken)
    {
        ShardForgeConnection connection = RequireConnection();
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<ShardForgeDataReader>(cancellationToken);

        // Each execution gets its own connection, so a data source's command can run again while an earlier reader is open.
        return _ownsConnection ? OpenAndExecuteAsync(connection.Source, behavior, cancellationToken)
            : ExecuteAsync(connection, behavior, cancellationToken);
    }

    private async ValueTask<ShardForgeDataReader> OpenAndExecuteAsync(
        ShardForgeDataSource source, CommandBehavior behavior, CancellationToken cancellationToken)
    {
        ShardForgeConnection connection = await source.OpenConnectionAsync(cancellationToken).ConfigureAwait(false);
        return await ExecuteAsync(connection, behavior | CommandBehavior.CloseConnection, cancellationToken).ConfigureAwait(false);
    }

    private ValueTask<ShardForgeDataReader> ExecuteAsync(
        ShardForgeConnection connection, CommandBehavior behavior, CancellationToken cancellationToken)
    {
        if (!behavior.HasFlag(CommandBehavior.SchemaOnly) && FindPrepared(connection) is { } text
            && FastPathRunner.TryRunNow(connection.Session, text, Parameters, connection.LookupRowBuffer) is var (columns, rows))
        {
            return new(connection.Reader = new ShardForgeDataReader(connection, columns, rows, behavior));
        }

        _started ??= texts => _running = texts;
        return RunAsync(connection, [(CommandText, Parameters)], CommandTimeout, behavior, _started, batch: null, cancellationToken);
    }

    private ShardForgeConnection RequireConnection()
    {
        ShardForgeConnection connection = _connection ?? throw new InvalidOperationException("The command has no connection.");
        RequireText(CommandText);
        return connection;
    }

    private static void RequireNoReader(ShardForgeConnection connection)
    {
        if (connection.Reader is not null)
            throw new InvalidOperationException("A reader of the connection is open. Close it before the next command.");
    }

    /// <summary>
    /// Returns the cached parse of the command's text, or null if it was not run recently or the connection cannot run a command now.
    /// </summary>
    private PreparedText? FindPrepared(ShardForgeConnection connection) =>
        connection is { State: ConnectionState.Open, Reader: null, IsEnlisted: false, Session.LacksStoredSettings: false }
            ? connection.Source.Texts.Find(CommandText, Parameters) : null;

    /// <summary>Runs the commands up to the first result that has rows, or to the end, and returns the reader.</summary>
    internal static async ValueTask<ShardForgeDataReader> RunAsync(
        ShardForgeConnection connection, (string Text, ShardForgeParameterCollection Parameters)[] commands, int timeoutSeconds,
        CommandBehavior behavior, Action<CommandExecution> started, ShardForgeBatchCommand[]? batch, CancellationToken cancellationToken)
    {
        CommandExecution? texts = null;
        try
        {
            RequireNoReader(connection);
            texts = new CommandExecution(connection, commands, timeoutSeconds, batch, cancellationToken)
            {
                OnlyDescribes = behavior.HasFlag(CommandBehavior.SchemaOnly),
            };
            started(texts);
            ShardForgeDataReader reader = new(connection, texts, behavior);
            await reader.StartAsync().ConfigureAwait(false);
            connection.Reader = reader;
            return reader;
        }
        catch (Exception error)
        {
            texts?.Dispose();
            if (behavior.HasFlag(CommandBehavior.CloseConnection))
                connection.Close();
            if (error is SqlException sql)
                throw new ShardForgeSqlException(sql);
            throw;
        }
    }
}
