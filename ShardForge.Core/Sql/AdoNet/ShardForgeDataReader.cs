using System.Collections;
using System.Collections.ObjectModel;
using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;

namespace ShardForge.Sql;

/// <summary>
/// Streams the rows of a command's results, forward only. Closing the reader runs the command's remaining statements. Not thread-safe.
/// </summary>
public sealed class ShardForgeDataReader : DbDataReader, IDbColumnSchemaGenerator
{
    private static readonly List<SqlValue[]> s_noRows = [];

    private readonly ShardForgeConnection _connection;
    private readonly CommandExecution? _texts;        // Null if the only result was computed up front.
    private readonly CommandBehavior _behavior;
    private ResultColumn[]? _columns;               // Null if there is no current result.
    private IAsyncEnumerator<List<SqlValue[]>>? _batches;
    private List<SqlValue[]> _rows = s_noRows;
    private int _at = -1;
    private long _changedCount = -1;
    private bool _isClosed;
    private bool _hasEnded;
    private bool _hasRows, _isFetching;

    internal ShardForgeDataReader(ShardForgeConnection connection, CommandExecution texts, CommandBehavior behavior)
    {
        _connection = connection;
        _texts = texts;
        _behavior = behavior;
    }

    internal ShardForgeDataReader(ShardForgeConnection connection, ResultColumn[] columns, List<SqlValue[]> rows, CommandBehavior behavior)
    {
        (_connection, _columns, _rows, _behavior, _hasEnded) = (connection, columns, rows, behavior, true);
        _hasRows = _rows.Count > 0;
    }

    /// <inheritdoc/>
    public override int Depth => 0;

    /// <inheritdoc/>
    public override int FieldCount => Columns.Length;

    /// <inheritdoc/>
    public override bool HasRows => _columns is not null && _hasRows;

    /// <inheritdoc/>
    public override bool IsClosed => _isClosed;

    /// <summary>The number of rows changed so far, or -1 if no data-modifying statement has run.</summary>
    public override int RecordsAffected => (int)Math.Min(_changedCount, int.MaxValue);

    /// <inheritdoc/>
    public override object this[int ordinal] => GetValue(ordinal);

    /// <inheritdoc/>
    public override object this[string name] => GetValue(GetOrdinal(name));

    private ResultColumn[] Columns => _columns ?? [];

    private static ResultColumn[] ColumnsOf(StatementResult result) => result.Columns as ResultColumn[] ?? [.. result.Columns];

    // ---- results and rows

    internal ValueTask<bool> StartAsync() => MoveToResultAsync();

    /// <summary>Runs all statements and computes even the unread rows, because they may fail, advance sequences or take locks.</summary>
    internal async ValueTask RunToEndAsync()
    {
        while (!_hasEnded)
        {
            _texts!.StartClock();
            while (_rows.Count > 0)
                await FetchAsync().ConfigureAwait(false);
            await MoveToResultAsync().ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public override bool NextResult() => Synchronous.Run(() => NextResultAsync(CancellationToken.None));

    /// <summary>Runs statements up to the next one that returns rows.</summary>
    /// <returns>True if there is another result, or false if all statements have run.</returns>
    public override async Task<bool> NextResultAsync(CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        using CancellationTokenRegistration caller = Register(cancellationToken);
        return await MoveToResultAsync().ConfigureAwait(false);
    }

    private CancellationTokenRegistration Register(CancellationToken cancellationToken) => cancellationToken.CanBeCanceled
        ? cancellationToken.UnsafeRegister(static texts => ((CommandExecution?)texts)?.Cancel(), _texts)
        : default;

    private async ValueTask<bool> MoveToResultAsync()
    {
        await EndRowsAsync().ConfigureAwait(false);
        _texts?.StartClock();
        while (!_hasEnded)
        {
            StatementResult? result = await _texts!.NextAsync().ConfigureAwait(false);
            _hasEnded = result is null;
            if (result is null)
                break;
            if (result.ChangedCount >= 0)
                _changedCount = Math.Max(_changedCount, 0) + result.ChangedCount;
            if (!result.HasRows)
                continue;
            _columns = ColumnsOf(result);
            _batches = result.Rows.GetAsyncEnumerator();

            // Fetch the first batch now, so that HasRows is known and an early error is thrown before the caller gets the reader.
            await FetchAsync().ConfigureAwait(false);
            _texts.StopClock();
            _hasRows = _rows.Count > 0;
            return true;
        }

        return false;
    }

    private async ValueTask EndRowsAsync()
    {
        if (_batches is not null)
            await _batches.DisposeAsync().ConfigureAwait(false);
        _batches = null;
        _columns = null;
        _rows = s_noRows;
        _at = -1;
    }

    private async ValueTask FetchAsync()
    {
        try
        {
            (_at, _isFetching) = (-1, true);
            _rows = s_noRows;
            while (_rows.Count == 0 && _batches is not null && await _batches.MoveNextAsync().ConfigureAwait(false))
                _rows = _batches.Current;
            _isFetching = false;
        }
        catch (Exception error)
        {
            _hasEnded = true;
            _batches = null;
            if (await _texts!.FailAsync(error).ConfigureAwait(false) is { } translated)
                throw translated;
            throw;
        }
    }

    /// <inheritdoc/>
    public override bool Read() => _at + 1 < _rows.Count ? MoveWithinBatch() : Synchronous.Run(() => ReadAsync(CancellationToken.None));

    /// <inheritdoc/>
    public override Task<bool> ReadAsync(CancellationToken cancellationToken) =>
        cancellationToken.IsCancellationRequested ? Task.FromCanceled<bool>(cancellationToken)
        : _at + 1 < _rows.Count ? Task.FromResult(MoveWithinBatch())
        : _isClosed || (_rows.Count > 0 && _texts is not null) ? ReadNextBatchAsync(cancellationToken) : Task.FromResult(MoveAfterLast());

    private bool MoveWithinBatch()
    {
        _at++;
        return true;
    }

    private bool MoveAfterLast()
    {
        _rows = s_noRows;
        return false;
    }

    private async Task<bool> ReadNextBatchAsync(CancellationToken cancellationToken)
    {
        if (_isClosed)
            throw new InvalidOperationException("The reader is closed.");
        using CancellationTokenRegistration caller = Register(cancellationToken);
        _texts!.StartClock();
        await FetchAsync().ConfigureAwait(false);
        _texts.StopClock();
        return _rows.Count > 0 && MoveWithinBatch();
    }

    // ---- columns

    /// <inheritdoc/>
    public override string GetName(int ordinal) => Columns[ordinal].Name;

    /// <inheritdoc/>
    public override int GetOrdinal(string name)
    {
        for (int i = 0; i < Columns.Length; i++)
        {
            if (Columns[i].Name == name)
                return i;
        }

        for (int i = 0; i < Columns.Length; i++)
        {
            if (Columns[i].Name.Equals(name, StringComparison.OrdinalIgnoreCase))
                return i;
        }

        throw new IndexOutOfRangeException($"The result has no column {name}.");
    }

    /// <summary>Returns the column's type name as PostgreSQL formats it, for example <c>character varying(20)</c>.</summary>
    public override string GetDataTypeName(int ordinal) => TypeModifier.Format(Columns[ordinal].Type, Columns[ordinal].Modifier);

    /// <inheritdoc/>
    [UnconditionalSuppressMessage("Trimming", "IL2073", Justification = "DataColumn reflects only over types that implement INullable.")]
    [return: DynamicallyAccessedMembers(DynamicallyAccessedMemberTypes.PublicFields | DynamicallyAccessedMemberTypes.PublicProperties)]
    public override Type GetFieldType(int ordinal) => ClrValues.TypeOf(Columns[ordinal].Type);

    /// <inheritdoc/>
    public ReadOnlyCollection<DbColumn> GetColumnSchema() =>
        new([.. Columns.Select(static (column, i) => (DbColumn)new ResultDbColumn(column, i))]);

    /// <inheritdoc/>
    public override DataTable? GetSchemaTable() => FieldCount == 0 ? null : SchemaTable.Create(GetColumnSchema());

    // ---- values

    private SqlValue Value(int ordinal) => _at >= 0 && _at < _rows.Count
        ? _rows[_at][ordinal]
        : throw new InvalidOperationException("There is no current row: Read has not been called, or has returned false.");

    /// <inheritdoc/>
    public override bool IsDBNull(int ordinal) => Value(ordinal).IsNull;

    /// <inheritdoc/>
    public override object GetValue(int ordinal) => ClrValues.FromSql(Columns[ordinal].Type, Value(ordinal), _connection.EvaluationContext);

    /// <inheritdoc/>
    public override int GetValues(object[] values)
    {
        ArgumentNullException.ThrowIfNull(values);
        int count = Math.Min(values.Length, FieldCount);
        for (int i = 0; i < count; i++)
            values[i] = GetValue(i);
        return count;
    }

    /// <inheritdoc/>
    public override T GetFieldValue<T>(int ordinal)
    {
        if (typeof(T) == typeof(string))
            return (T)(object)GetString(ordinal);
        if (typeof(T) == typeof(double))
            return (T)(object)GetDouble(ordinal);
        object value = GetValue(ordinal);
        if (value is T wanted)
            return wanted;
        if (value is DBNull)
        {
            return default(T) is null && typeof(T).IsValueType
                ? default!
                : throw new InvalidCastException($"Column {GetName(ordinal)} is NULL.");
        }

        return (T)ClrConversions.Convert(value, Nullable.GetUnderlyingType(typeof(T)) ?? typeof(T));
    }

    private T Get<T>(int ordinal) where T : notnull
    {
        object value = GetValue(ordinal);
        if (value is T wanted)
            return wanted;
        return value is DBNull ? throw new InvalidCastException($"Column {GetName(ordinal)} is NULL.")
            : (T)ClrConversions.Convert(value, typeof(T));
    }

    /// <summary>Returns a value of any type in PostgreSQL's text format. This also works for values that no .NET type can hold.</summary>
    public override string GetString(int ordinal)
    {
        SqlValue value = Value(ordinal);
        return value.IsNull
            ? throw new InvalidCastException($"Column {GetName(ordinal)} is NULL.")
            : Columns[ordinal].Type.Format.Format(value, _connection.EvaluationContext);
    }

    /// <inheritdoc/>
    public override bool GetBoolean(int ordinal) => Get<bool>(ordinal);

    /// <inheritdoc/>
    public override byte GetByte(int ordinal) => Get<byte>(ordinal);

    /// <inheritdoc/>
    public override char GetChar(int ordinal) => GetString(ordinal) is { Length: 1 } text
        ? text[0]
        : throw new InvalidCastException($"Column {GetName(ordinal)} is not a single character.");

    /// <inheritdoc/>
    public override short GetInt16(int ordinal) => Get<short>(ordinal);

    /// <inheritdoc/>
    public override int GetInt32(int ordinal) =>
        Value(ordinal) is { IsNull: false } value && Columns[ordinal].Type == SqlTypes.Int4 ? (int)value.Integer : Get<int>(ordinal);

    /// <inheritdoc/>
    public override long GetInt64(int ordinal) =>
        Value(ordinal) is { IsNull: false } value && Columns[ordinal].Type == SqlTypes.Int8 ? value.Integer : Get<long>(ordinal);

    /// <inheritdoc/>
    public override float GetFloat(int ordinal) => Get<float>(ordinal);

    /// <inheritdoc/>
    public override double GetDouble(int ordinal) => Value(ordinal) is { IsNull: false } value && Columns[ordinal].Type == SqlTypes.Numeric
        ? value.Numeric.ToDouble() : Get<double>(ordinal);

    /// <inheritdoc/>
    public override decimal GetDecimal(int ordinal) => Get<decimal>(ordinal);

    /// <inheritdoc/>
    public override Guid GetGuid(int ordinal) => Get<Guid>(ordinal);

    /// <inheritdoc/>
    public override DateTime GetDateTime(int ordinal) => Get<DateTime>(ordinal);

    /// <inheritdoc/>
    public override long GetBytes(int ordinal, long dataOffset, byte[]? buffer, int bufferOffset, int length) =>
        CopyPart<byte>(Get<byte[]>(ordinal), dataOffset, buffer, bufferOffset, length);

    /// <inheritdoc/>
    public override long GetChars(int ordinal, long dataOffset, char[]? buffer, int bufferOffset, int length) =>
        CopyPart<char>(GetString(ordinal), dataOffset, buffer, bufferOffset, length);

    /// <summary>
    /// Copies a slice to the buffer and returns its length. If the buffer is null, returns the length of the whole value.
    /// </summary>
    private static long CopyPart<T>(ReadOnlySpan<T> all, long offset, T[]? buffer, int bufferOffset, int length)
    {
        if (buffer is null)
            return all.Length;
        ReadOnlySpan<T> part = offset >= all.Length ? [] : all[(int)offset..];
        part = part[..Math.Min(part.Length, length)];
        part.CopyTo(buffer.AsSpan(bufferOffset));
        return part.Length;
    }

    /// <inheritdoc/>
    public override IEnumerator GetEnumerator() => new DbEnumerator(this, closeReader: false);

    // ---- closing

    /// <summary>Closes the reader without running the remaining statements, because the connection is closing.</summary>
    internal void Abandon()
    {
        (_isClosed, _hasEnded) = (true, true);
        _texts?.Cancel();

        // Read-ahead scans are disposed in the background. A fetch that is in progress is ended by the cancellation.
        if (!_isFetching)
            _connection.Session.Engine.Client.Context.Background.Track(EndRowsAsync().AsTask());
        _texts?.Dispose();
    }

    /// <inheritdoc/>
    public override void Close()
    {
        if (!_isClosed)
            Synchronous.Run(CloseAsync);
    }

    /// <summary>Closes the reader after running the command's remaining statements, and throws if one of them fails.</summary>
    public override Task CloseAsync()
    {
        if (_isClosed)
            return Task.CompletedTask;
        _isClosed = true;
        if (!_hasEnded)
            return CloseAfterRestAsync();
        LeaveConnection();
        return Task.CompletedTask;
    }

    private async Task CloseAfterRestAsync()
    {
        try
        {
            while (!_hasEnded && await MoveToResultAsync().ConfigureAwait(false))
            {
                // The unread rows are discarded.
            }
        }
        finally
        {
            LeaveConnection();
        }
    }

    private void LeaveConnection()
    {
        (_columns, _rows) = (null, s_noRows);
        _texts?.Dispose();
        _connection.Reader = null;
        if (_behavior.HasFlag(CommandBehavior.CloseConnection))
            _connection.Close();
    }

    /// <inheritdoc/>
    public override ValueTask DisposeAsync() =>
        CloseAsync() is { IsCompletedSuccessfully: false } closing ? new(closing) : base.DisposeAsync();

    /// <inheritdoc/>
    protected override void Dispose(bool disposing)
    {
        if (disposing)
            Close();
        base.Dispose(disposing);
    }
}
