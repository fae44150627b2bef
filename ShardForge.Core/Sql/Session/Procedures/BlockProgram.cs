using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>
/// The compiled PL/pgSQL of a routine or a DO block: a flat list of steps with jumps, over variables that are numbered by slot.
/// </summary>
/// <remarks>
/// A program depends on no catalog and no session, and is not changed after it is compiled. <see cref="BlockPlans"/> has what does.
/// <code>
/// while n &lt; 10 loop         0  "n &lt; 10"    unless it is true, jump to 3
///     n := n + 1;           1  "n + 1"     store it in slot 0
/// end loop;                 2              jump to 0
/// </code></remarks>
internal sealed class BlockProgram(Routine? routine)
{
    /// <summary>The routine, or null for a DO block.</summary>
    public Routine? Routine { get; } = routine;

    public List<BlockStep> Steps { get; } = [];

    /// <summary>The variables of all blocks. The routine's parameters come first, then FOUND, then those of a trigger.</summary>
    public List<BlockVariable> Variables { get; } = [];

    public List<EmbeddedSql> Texts { get; } = [];

    /// <summary>The checks that need the types of the variables. They run whenever those are resolved.</summary>
    public List<Action<SqlType[]>> TypeChecks { get; } = [];

    /// <summary>The names of the variables that hide another one, which <c>plpgsql.extra_warnings</c> can report.</summary>
    public List<string> Shadowing { get; } = [];

    public int FoundSlot { get; } = routine?.Parameters.Count ?? 0;

    public int[] InputSlots { get; } = SlotsOf(routine, static parameter => parameter.IsInput);

    public int[] OutputSlots { get; } = SlotsOf(routine, static parameter => parameter.IsOutput);

    public bool IsTrigger => Routine?.Result == SqlTypes.Trigger.Oid;

    public bool IsEventTrigger => Routine?.Result == SqlTypes.EventTrigger.Oid;

    /// <summary>The value of <c>#variable_conflict</c>, or null if the session's setting applies.</summary>
    public VariableConflict? Conflict { get; set; }

    /// <summary>The value of <c>#print_strict_params</c>, or null if the session's setting applies.</summary>
    public bool? PrintsStrictParameters { get; set; }

    /// <summary>Whether there is a COMMIT or ROLLBACK, or a CALL or DO that may have one.</summary>
    public bool MayEndTransaction { get; set; }

    /// <summary>Whether there is an EXECUTE or a cursor, so that <see cref="Texts"/> does not show all that the program may do.</summary>
    public bool HasUnknownEffects { get; set; }

    /// <summary>The fields of NEW and OLD that a trigger function names, or null if it may use all.</summary>
    public IReadOnlySet<string>? TriggerFields { get; set; }

    public BlockPlanCache Plans { get; } = new();

    public string Describe(CatalogImage catalog, EvaluationContext context) =>
        $"PL/pgSQL function {Routine?.Describe(catalog, context) ?? "inline_code_block"}";

    private static int[] SlotsOf(Routine? routine, Func<RoutineParameter, bool> isWanted) =>
        [.. (routine?.Parameters ?? []).Index().Where(each => isWanted(each.Item)).Select(static each => each.Index)];
}

/// <summary>A value with its type.</summary>
internal readonly record struct Datum(SqlType Type, SqlValue Value)
{
    public static Datum Null => new(SqlTypes.Unknown, SqlValue.Null);

    /// <summary>Returns the type that a value carries. Scalars and their arrays keep a domain, so they are not checked again.</summary>
    public static SqlType TypeFor(SqlType declared) =>
        declared is { Parent: null } or { IsRow: false, Base.IsArray: false } or { Element.IsRow: false } ? declared : declared.Base;

    public static Datum Of(string? text) => new(SqlTypes.Text, Cell.Text(text));
}

/// <summary>One step of a program. It evaluates at most one expression, and then has one action.</summary>
/// <remarks><paramref name="Place"/> continues an error's context after the line, as in <c>at assignment</c>.</remarks>
internal sealed record BlockStep(int Line, string Place)
{
    public EmbeddedSql? Value { get; init; }

    /// <summary>The variable that receives the value whole, or -1.</summary>
    public int Slot { get; init; } = -1;

    public Action<BlockRunner, Datum>? Run { get; init; }

    public Func<BlockRunner, ValueTask>? RunAsync { get; init; }

    /// <summary>Whether batched inserts have to be written first, because the action could notice them or be noticed itself.</summary>
    public bool FlushesInserts { get; init; }

    /// <summary>The statement if it is an INSERT without INTO, which may be batched instead of the action.</summary>
    public BatchedStatement? Insert { get; init; }
}

/// <summary>An INSERT, with the function that returns its lines in the context of an error that it raises later.</summary>
internal sealed record BatchedStatement(EmbeddedSql Sql, Func<EvaluationContext, string> Describe);

/// <summary>The index of a step, which is filled in when the compiler reaches it.</summary>
internal sealed class JumpTarget
{
    public int At { get; set; }
}

/// <summary>A declared variable. <paramref name="Resolve"/> finds its type.</summary>
internal sealed record BlockVariable(string Name, Func<DeclaredTypes, TypeField> Resolve)
{
    public int Line { get; init; }

    public bool IsConstant { get; init; }

    public bool IsNotNull { get; init; }

    public ObjectName? Collation { get; init; }

    /// <summary>The query of a bound cursor, or null for any other variable.</summary>
    public BoundCursor? Cursor { get; init; }

    public static BlockVariable Of(string name, SqlType type) => new(name, _ => new TypeField(name, type));
}

internal sealed record IntoClause(BlockTarget[] Targets, bool IsStrict);

internal sealed record BoundCursor(EmbeddedSql Query, int[] ArgumentSlots, bool? CanScroll);

/// <summary>What an assignment or an INTO clause writes: a variable, or a field or element of one.</summary>
internal sealed record BlockTarget(int Slot, TargetPart[] Path);

/// <summary>A field, or a subscript if <paramref name="Field"/> is null. The values of subscripts are computed by earlier steps.</summary>
internal sealed record TargetPart(string? Field, bool IsSlice = false, bool HasLower = false, bool HasUpper = true);

/// <summary>A SQL statement or expression in a program, with the variables that it can see.</summary>
internal sealed class EmbeddedSql(int index, string source, bool isExpression, BlockScope scope, int visibleCount)
{
    public int Index { get; } = index;

    public string Source { get; } = source;

    public bool IsExpression { get; } = isExpression;

    public string Text => IsExpression ? $"SELECT {Source}" : Source;

    /// <summary>The variable in WHERE CURRENT OF and its place in the text, or null if there is none.</summary>
    public (int Slot, Range Place)? CurrentOf { get; set; }

    /// <summary>The number of rows that an INTO clause looks at, or 0. A query that locks rows locks no more than these.</summary>
    public int RowsWanted { get; set; }

    public bool IsOfCursor { get; set; }

    /// <summary>The statement, which is parsed on first use. A branch that never runs may therefore use what is not supported.</summary>
    public ParsedStatement Parsed => field ??= Parse(Text);

    public static ParsedStatement Parse(string text) => SqlParser.Parse(text) is [var only]
        ? only with { Statement = TableFromQuery.Rewrite(only.Statement) }
        : throw new SqlException(SqlState.SyntaxError, "cannot insert multiple commands into a prepared statement");

    public (int Slot, int Parts)? Find(IReadOnlyList<string> name, Func<int, bool> hasFields) => scope.Find(name, hasFields, visibleCount);
}

/// <summary>The names that a block or a loop declares, and where EXIT and CONTINUE with its label go.</summary>
internal sealed class BlockScope(BlockScope? outer, string? label)
{
    private readonly Dictionary<string, (int Slot, int Order)> _names = new(StringComparer.Ordinal);

    public BlockScope? Outer { get; } = outer;

    public string? Label { get; } = label;

    public JumpTarget Exit { get; } = new();

    /// <summary>Null for a block.</summary>
    public JumpTarget? Continue { get; init; }

    /// <summary>Adds a name. <paramref name="order"/> is the number of names that the program has declared before it.</summary>
    public bool TryAdd(string name, int slot, int order) => _names.TryAdd(name, (slot, order));

    /// <summary>Finds the variable that a dotted name starts with, and how many parts name it: two with a label.</summary>
    public (int Slot, int Parts)? Find(IReadOnlyList<string> name, Func<int, bool> hasFields, int visibleCount = int.MaxValue)
    {
        for (BlockScope? scope = this; scope is not null; scope = scope.Outer)
        {
            for (int parts = 1; parts <= Math.Min(name.Count, name[0] == scope.Label ? 2 : 1); parts++)
            {
                if (scope._names.TryGetValue(name[parts - 1], out (int Slot, int Order) found) && found.Order < visibleCount
                    && (parts == name.Count || hasFields(found.Slot)))
                    return (found.Slot, parts);
            }
        }

        return null;
    }
}

/// <summary>An exception handler. <paramref name="States"/> has its SQLSTATEs, with null for OTHERS.</summary>
internal sealed record ErrorHandler(IReadOnlyList<string?> States, JumpTarget Start);

/// <summary>The EXCEPTION clause of a block, whose protected steps start at <paramref name="Body"/>.</summary>
/// <remarks>SQLSTATE is in <paramref name="StateSlot"/>, and SQLERRM in the slot after it.</remarks>
internal sealed record ExceptionClause(JumpTarget Body, IReadOnlyList<ErrorHandler> Handlers, JumpTarget End, int StateSlot);
