using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Cursors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The steps from <paramref name="Start"/> to just before <paramref name="End"/>.</summary>
internal readonly record struct BlockRegion(JumpTarget Start, JumpTarget End);

/// <summary>The state of a loop, a subtransaction or a handler, which lasts while the call runs the steps of its region.</summary>
internal abstract class OpenRegion(BlockRegion region)
{
    public BlockRegion Region => region;

    public OpenRegion? Outer { get; set; }

    public bool Contains(int step) => step >= region.Start.At && step < region.End.At;

    public virtual ValueTask CloseAsync() => default;
}

/// <summary>The protected steps of a block with handlers. Its savepoint is set only before one of them changes something.</summary>
internal sealed class Subtransaction(ExceptionClause clause) : OpenRegion(new BlockRegion(clause.Body, clause.Handlers[0].Start))
{
    public ExceptionClause Clause => clause;

    /// <summary>Restores the settings, notifications and cursors.</summary>
    public Action? UndoSession { get; set; }

    /// <summary>Undoes the writes, and releases the locks.</summary>
    public Action? UndoWrites { get; set; }

    /// <summary>Receives the client's cancellations if a handler catches them, and is null otherwise.</summary>
    public CancelTrap? Trap { get; private init; }

    private BlockContext? Context { get; init; }

    /// <summary>Begins a block that has a handler for <c>query_canceled</c>.</summary>
    public static Subtransaction WithTrap(ExceptionClause clause, BlockContext context)
    {
        if (context is not { Frame.IsSynchronous: false, Session.Client.Traps: var traps })
            return new Subtransaction(clause);
        CancelTrap trap = traps.Set(context.Cancellation);
        context.Follow(trap.Open());
        return new Subtransaction(clause) { Trap = trap, Context = context };
    }

    public override ValueTask CloseAsync()
    {
        Context?.Follow(Trap!.Outer);
        Context?.Session!.Client!.Traps.Remove(Trap!);
        return default;
    }
}

internal sealed class RunningHandler(ExceptionClause clause, SqlException error)
    : OpenRegion(new BlockRegion(clause.Handlers[0].Start, clause.End))
{
    public SqlException Error => error;
}

/// <summary>A FOR or FOREACH loop.</summary>
internal abstract class BlockLoop(BlockRegion region) : OpenRegion(region)
{
    public bool HasRun { get; set; }

    /// <summary>Assigns the loop's variables, or returns false if it has no next value at hand.</summary>
    public abstract bool TryAdvance(BlockVariables variables);

    /// <summary>Gets more values, and returns false if there are none.</summary>
    public virtual ValueTask<bool> FillAsync() => new(result: false);

    /// <summary>Reads all remaining rows, so that the loop can outlive its transaction.</summary>
    public virtual ValueTask HoldAsync() => default;
}

internal sealed class CountingLoop : BlockLoop
{
    private readonly int _slot;
    private readonly long _last, _increment;
    private long _next;

    public CountingLoop(BlockRegion region, int slot, bool isReverse, Datum[] bounds, ValueConverter converter)
        : base(region)
    {
        (_slot, _next, _last, _increment) =
            (slot, Read(0, "lower bound"), Read(1, "upper bound"), bounds.Length > 2 ? Read(2, "BY value") : 1);
        if (_increment <= 0)
            throw new SqlException(SqlState.InvalidParameterValue, "BY value of FOR loop must be greater than zero");
        _increment = isReverse ? -_increment : _increment;

        long Read(int index, string name) => converter.Convert(bounds[index], SqlTypes.Int4) is { IsNull: false } value ? value.Integer
            : throw new SqlException(SqlState.NullNotAllowed, $"{name} of FOR loop cannot be null");
    }

    public override bool TryAdvance(BlockVariables variables)
    {
        if (_increment > 0 ? _next > _last : _next < _last)
            return false;
        variables.Set(_slot, SqlValue.From(_next));
        _next += _increment;
        return true;
    }
}

internal sealed class ArrayLoop : BlockLoop
{
    private readonly BlockTarget[] _targets;
    private readonly SqlType _type;
    private readonly SqlArray _array;
    private readonly CatalogImage _catalog;
    private readonly int _slice, _size = 1;
    private int _next;

    public ArrayLoop(BlockRegion region, BlockTarget[] targets, Datum array, int slice, BlockVariables variables)
        : base(region)
    {
        (_targets, _type, _slice, _catalog) = (targets, array.Type, slice, variables.Catalog);
        _array = array.Value.IsNull ? throw new SqlException(SqlState.NullNotAllowed, "FOREACH expression must not be null")
            : array.Type.IsArray ? array.Value.Array
            : throw Mismatch($"FOREACH expression must yield an array, not type {(_type == SqlTypes.Unknown ? SqlTypes.Text : _type)}");
        if (slice > _array.Lengths.Length)
        {
            throw new SqlException(
                SqlState.ArraySubscriptError, $"slice dimension ({slice}) is out of the valid range 0..{_array.Lengths.Length}");
        }

        SqlType? target = targets is [var only] ? variables.Types[only.Slot] : null;
        if (targets is not [{ Path: [_, ..] }] && (slice > 0 ? target?.Base.IsArray != true : target?.IsArray == true))
        {
            throw Mismatch(
                slice > 0 ? "FOREACH ... SLICE loop variable must be of an array type"
                    : "FOREACH loop variable must not be of an array type");
        }

        foreach (int length in _array.Lengths[^slice..])
            _size *= length;
    }

    private static SqlException Mismatch(string message) => new(SqlState.DatatypeMismatch, message);

    public override bool TryAdvance(BlockVariables variables)
    {
        if (_next == _array.AsSpan().Length)
            return false;
        ReadOnlySpan<SqlValue> part = _array.AsSpan().Slice(_next, _size);
        _next += _size;
        Datum value = _slice == 0 ? new Datum(_type.Element!.Base, part[0]) : new Datum(_type,
            SqlValue.From(new SqlArray(_array.ElementType, _array.Lengths[^_slice..], _array.LowerBounds[^_slice..], part.ToArray())));
        value = variables.Converter.Follow(value, _catalog);
        if (_targets is [var only])
            variables.Assign(only, value, []);
        else if (value.Value.IsNull)
            variables.AssignEach(_targets, [], row: null);
        else if (value.Type.IsRow)
            variables.AssignEach(_targets, RowShapes.Of(value).Fields!, value.Value.Record.Values);
        else
            throw Mismatch("cannot assign non-composite value to a row variable");
        return true;
    }
}

/// <summary>FOR over a query. It reads the rows as they were when it began, whatever its body writes.</summary>
[SuppressMessage("Design", "CA1001", Justification = "The runner calls CloseAsync when it leaves the loop.")]
internal sealed class QueryLoop(BlockRunner runner, BlockRegion region, BlockTarget[] targets, BlockRows source) : BlockLoop(region)
{
    private readonly IAsyncEnumerator<List<SqlValue[]>> _batches = source.Rows.GetAsyncEnumerator(CancellationToken.None);
    private List<SqlValue[]> _batch = [];
    private RowBuffer? _held;
    private object? _reading;
    private long _heldPosition;
    private int _next;

    public static async ValueTask EnterAsync(BlockRunner runner, BlockRegion region, BlockTarget[] targets, EmbeddedSql? query)
    {
        BlockRows rows = await runner.Sql.StartAsync(query, RowsUse.Loop).ConfigureAwait(false);
        QueryLoop loop = new(runner, region, targets, rows);
        runner.Enter(loop);
        if (rows.Binding?.Plan is { } plan)
            (runner.Context.Frame.Loops ??= []).Add(loop._reading = plan);
        runner.Context.Session?.Cursors.SkipName();
        if (rows.MustFinish)
            await loop.ReadAllAsync().ConfigureAwait(false);
        await runner.Sql.EndAsync().ConfigureAwait(false);
    }

    public override bool TryAdvance(BlockVariables variables)
    {
        if (_next == _batch.Count)
            return false;
        if (source.Binding?.Catalog is { } then && then != runner.Context.Catalog)
            variables.AssignOlderRow(targets, source.Shape!, _batch[_next++], then);
        else
            variables.AssignRow(targets, source.Shape!, _batch[_next++]);
        return true;
    }

    public override async ValueTask<bool> FillAsync()
    {
        runner.Sql.SetSavepoints();
        List<SqlValue[]>? batch = _held is not null ? _held.Read(ref _heldPosition)
            : await _batches.MoveNextAsync().ConfigureAwait(false) ? _batches.Current : null;
        (_batch, _next) = (batch ?? [], 0);
        runner.Sql.Synchronize();
        if (batch is null && !HasRun)
            runner.Variables.AssignRow(targets, source.Shape!, row: null);
        return batch is not null;
    }

    public override ValueTask HoldAsync() => !source.MustFinish ? ReadAllAsync() : throw Cursor.NotReadOnly();

    private async ValueTask ReadAllAsync()
    {
        if (_held is not null)
            return;
        _held = new RowBuffer(runner.Sql.Run);
        while (await _batches.MoveNextAsync().ConfigureAwait(false))
            _held.Add(_batches.Current);
        EndReading();
    }

    private void EndReading()
    {
        if (_reading is not null)
            runner.Context.Frame.Loops!.RemoveAt(runner.Context.Frame.Loops.FindLastIndex(each => ReferenceEquals(each, _reading)));
        _reading = null;
    }

    public override ValueTask CloseAsync()
    {
        EndReading();
        _held?.Dispose();
        return _batches.DisposeAsync();
    }
}

/// <summary>FOR over a bound cursor. It fetches one row at a time, so that WHERE CURRENT OF finds that row.</summary>
internal sealed class CursorLoop(BlockRunner runner, BlockRegion region, BlockTarget[] targets, Cursor cursor) : BlockLoop(region)
{
    private static readonly Fetch s_next = new(0, "", FetchDirection.Forward, 1, IsMove: false);

    private SqlValue[]? _row;

    /// <summary>The cursor's variable if the loop has named the cursor, and otherwise -1.</summary>
    private int NamedSlot { get; init; }

    public static async ValueTask EnterAsync(BlockRunner runner, BlockRegion region, BlockTarget[] targets, int slot, BoundCursor bound)
    {
        bool isUnnamed = runner.Variables.Get(slot).Value.IsNull;
        await runner.Cursors.OpenAsync(slot, bound.Query, bound.CanScroll).ConfigureAwait(false);
        Cursor cursor = runner.Cursors.Get(slot);
        cursor.IsPinned = true;
        runner.Enter(new CursorLoop(runner, region, targets, cursor) { NamedSlot = isUnnamed ? slot : -1 });
    }

    public override bool TryAdvance(BlockVariables variables)
    {
        if (_row is null)
            return false;
        variables.AssignRow(targets, BlockCursors.ShapeOf(cursor), _row);
        _row = null;
        return true;
    }

    public override async ValueTask<bool> FillAsync() =>
        (_row = (await runner.Cursors.ReadAsync(cursor, s_next).ConfigureAwait(false)).Row) is not null;

    public override ValueTask HoldAsync() => cursor.HoldAsync(runner.Context.Cancellation);

    public override ValueTask CloseAsync()
    {
        cursor.IsPinned = false;
        if (NamedSlot >= 0)
            runner.Variables.Set(NamedSlot, SqlValue.Null);
        CursorList cursors = runner.Context.Session!.Cursors;
        return cursors.Find(cursor.Name) == cursor ? cursors.CloseAsync(cursor.Name) : default;
    }
}
