using ShardForge.Sql.Executor;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Builds the result of a call, and checks it against the routine's type. For a set, that is the type of one row.</summary>
internal sealed class BlockResult(BlockRunner runner, SqlType type, StatementRun caller) : IDisposable
{
    private List<SqlValue>? _rows;
    private StatementMemory.Share? _memory;

    private ValueConverter Converter => runner.Variables.Converter;

    public void Add(Datum value)
    {
        if (value.Value.IsNull && type.IsRow)
        {
            value = value.Type is { IsRow: true, Fields: null }
                ? throw new SqlException(SqlState.NotInRequiredState, "record is not assigned yet")
                : new Datum(type.Base, RowShapes.CreateRow(type.Base, new SqlValue[type.Base.Fields!.Count]));
        }

        Keep(Fit(value, "wrong record type supplied in RETURN NEXT"));
    }

    public void AddOutputs() => Keep(ReadOutputs());

    /// <summary>Checks the columns of RETURN QUERY, which must have exactly the types of the result.</summary>
    public void Require(SqlType shape) => RequireSame(
        shape.Fields!, type.IsRow ? type.Base.Fields! : [new TypeField("", type)],
            "structure of query does not match function result type");

    public void AddRow(SqlType shape, SqlValue[] row) =>
        Keep(!type.IsRow ? Converter.Convert(shape.Fields![0].Type, row[0], type)
        : Converter.Convert(new Datum(shape, RowShapes.CreateRow(shape, row)), type));

    private void Keep(SqlValue row)
    {
        SizeLimits.CheckArray((_rows ??= []).Count + 1L);
        (_memory ??= caller.Memory.Open()).Add(16L + row.HeapBytes);
        _rows.Add(row);
    }

    public SqlValue Finish(Datum? returned)
    {
        BlockProgram program = runner.Program;
        if (program.Routine is { ReturnsSet: true })
            return SqlValue.From(SqlArray.Of(type.Base, _rows is null ? [] : [.. _rows]));
        if (program.OutputSlots.Length > 0)
            return ReadOutputs();
        if (type == SqlTypes.Void && !program.IsTrigger)
            return SqlValue.From("");
        if (returned is not { } value)
        {
            throw new SqlException(SqlState.FunctionExecutedNoReturn,
                $"control reached end of {(program.IsTrigger ? "trigger procedure" : "function")} without RETURN");
        }

        return !program.IsTrigger ? Fit(value, "returned record type does not match expected record type")
            : type == SqlTypes.Void ? Fit(value, SqlTypes.Record, "")
            : Fit(value, "returned row structure does not match the structure of the triggering table");
    }

    private SqlValue ReadOutputs()
    {
        int[] slots = runner.Program.OutputSlots;
        if (slots is [int only] && !runner.Program.Routine!.IsProcedure)
            return Fit(runner.Variables.Get(only), "returned record type does not match expected record type");
        SqlValue[] values = new SqlValue[slots.Length];
        for (int i = 0; i < values.Length; i++)
            values[i] = Converter.Convert(runner.Variables.Types[slots[i]], runner.Variables.Get(slots[i]).Value, type.Fields![i].Type);
        return RowShapes.CreateRow(type, values);
    }

    private SqlValue Fit(Datum value, string mismatch) => Fit(value, type, mismatch);

    private SqlValue Fit(Datum value, SqlType wanted, string mismatch)
    {
        if (wanted.IsRow && !value.Value.IsNull && !ReferenceEquals(value.Type, wanted))
        {
            if (!value.Type.IsRow)
                throw new SqlException(
                    SqlState.DatatypeMismatch, "cannot return non-composite value from function returning composite type");
            if (wanted.Base.Fields is { } fields && !(wanted.IsUserDefined && value.Type == wanted))
                RequireSame(RowShapes.Of(value).Fields!, fields, mismatch);

            // The caller's plan has the old fields. Another session's change can count as later than the call, but its own cannot.
            if (wanted.IsUserDefined && value.Type == wanted && !RowShapes.AreSame(value.Type, wanted)
                && runner.Context.Session?.Transaction.Store is { HasChangedCatalog: true })
                throw SqlException.NotSupported($"Returning a row of {wanted} from a call that has changed that type");
        }

        return Converter.Convert(value, wanted);
    }

    private static void RequireSame(IReadOnlyList<TypeField> given, IReadOnlyList<TypeField> wanted, string message)
    {
        string? detail = null;
        for (int i = 0; detail is null && i < Math.Min(given.Count, wanted.Count); i++)
        {
            if (given[i].Type.Base != wanted[i].Type.Base)
                detail = $"Returned type {given[i].Type} does not match expected type {wanted[i].Type} in column {i + 1}.";
        }

        if (detail is null && given.Count != wanted.Count)
            detail = $"Number of returned columns ({given.Count}) does not match expected column count ({wanted.Count}).";
        if (detail is not null)
            throw new SqlException(SqlState.DatatypeMismatch, message) { Detail = detail };
    }

    // An idle frame must not keep the rows of its last call alive.
    public void Dispose()
    {
        _memory?.Dispose();
        _rows = null;
    }
}
