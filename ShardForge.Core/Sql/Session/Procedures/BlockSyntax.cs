using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>One statement of a PL/pgSQL block. The SQL expressions and statements in it are kept as text.</summary>
internal abstract record BlockStep
{
    /// <summary>The label of a block or loop, which EXIT and CONTINUE can name.</summary>
    public string? Label { get; init; }
}

/// <summary>
/// An embedded SQL statement. With <paramref name="IsDynamic"/> (EXECUTE), the text is an expression that yields the statement.
/// </summary>
internal sealed record SqlStep(string Text, bool IsDynamic = false) : BlockStep
{
    /// <summary>The INTO targets that receive the first row. Each is a variable, or a field or element of one.</summary>
    public IReadOnlyList<Expression> Into { get; init; } = [];

    public bool IsStrict { get; init; }

    public bool IsPerform { get; init; }

    public IReadOnlyList<string> Using { get; init; } = [];
}

internal sealed record AssignStep(Expression Target, string Value) : BlockStep;

/// <summary>
/// IF or CASE, which runs the first branch whose condition is true. <paramref name="Else"/> is null for a CASE without ELSE, which fails if
/// no branch matches.
/// </summary>
internal sealed record IfStep(IReadOnlyList<(string Condition, IReadOnlyList<BlockStep> Steps)> Branches, IReadOnlyList<BlockStep>? Else)
    : BlockStep;

/// <summary>LOOP and WHILE, and the base of the other loops.</summary>
internal record LoopStep(string? Condition, IReadOnlyList<BlockStep> Steps) : BlockStep;

internal sealed record CountingLoop(string Variable, bool IsReverse, string First, string Last, string Increment,
    IReadOnlyList<BlockStep> Steps)
    : LoopStep(Condition: null, Steps);

/// <summary>FOR over a query, and FOREACH.</summary>
internal sealed record QueryLoop(SqlStep Query, IReadOnlyList<BlockStep> Steps) : LoopStep(Condition: null, Steps);

internal enum JumpKind
{
    Exit,
    Continue,
    Return,
}

internal sealed record JumpStep(JumpKind Kind, string? Target) : BlockStep;

/// <summary>
/// RAISE. <paramref name="Arguments"/> has an expression for each <c>%</c> in the message, and <paramref name="Options"/> has those of the
/// USING clause.
/// </summary>
internal sealed record RaiseStep(string Level, string? Message, IReadOnlyList<string> Arguments, IReadOnlyDictionary<string,
    string> Options) : BlockStep;

/// <summary>One item of GET DIAGNOSTICS.</summary>
internal sealed record DiagnosticsStep(Expression Target, string Item) : BlockStep;

/// <summary>A variable declaration. <paramref name="Type"/> is null for a variable that takes the type of its value.</summary>
internal sealed record Declaration(string Name, TypeReference? Type, string? Value, bool IsConstant = false, bool IsNotNull = false);

/// <summary>BEGIN … END. If it has exception handlers, an error rolls back the block's changes and runs the matching handler.</summary>
internal sealed record NestedBlock(IReadOnlyList<Declaration> Variables, IReadOnlyList<BlockStep> Steps,
    IReadOnlyList<ErrorHandler> Handlers) : BlockStep;

/// <summary>An exception handler for the SQLSTATEs in <paramref name="States"/>. An empty list means WHEN OTHERS.</summary>
internal sealed record ErrorHandler(IReadOnlyList<string> States, IReadOnlyList<BlockStep> Steps);
