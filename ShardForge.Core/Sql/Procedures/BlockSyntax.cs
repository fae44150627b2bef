using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Procedures;

/// <summary>One step of a block of PL/pgSQL. Expressions and statements in it are SQL, kept as text.</summary>
internal abstract record BlockStep
{
    /// <summary>Of a block or a loop, for EXIT and CONTINUE.</summary>
    public string? Label { get; init; }
}

/// <summary>A statement of SQL. With <paramref name="IsDynamic"/>, the text is an expression whose value is the statement.</summary>
internal sealed record SqlStep(string Text, bool IsDynamic = false) : BlockStep
{
    /// <summary>Where the first row goes. Each target is a variable, or a part of one.</summary>
    public IReadOnlyList<Expression> Into { get; init; } = [];

    public bool IsStrict { get; init; }

    public bool IsPerform { get; init; }

    public IReadOnlyList<string> Using { get; init; } = [];
}

internal sealed record AssignStep(Expression Target, string Value) : BlockStep;

/// <summary>The first branch whose condition holds. <paramref name="Else"/> is null for a CASE without one, which then fails.</summary>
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

/// <summary><paramref name="Arguments"/> has an expression for each <c>%</c> in the message, <paramref name="Options"/> those of
/// USING.</summary>
internal sealed record RaiseStep(string Level, string? Message, IReadOnlyList<string> Arguments, IReadOnlyDictionary<string,
    string> Options) : BlockStep;

/// <summary>One item of GET DIAGNOSTICS.</summary>
internal sealed record DiagnosticsStep(Expression Target, string Item) : BlockStep;

/// <summary><paramref name="Type"/> is null for a variable that takes the type of its value.</summary>
internal sealed record Declaration(string Name, TypeReference? Type, string? Value, bool IsConstant = false, bool IsNotNull = false);

/// <summary>BEGIN … END. With handlers, an error takes back what the steps have written, and the handler for it goes on.</summary>
internal sealed record NestedBlock(IReadOnlyList<Declaration> Variables, IReadOnlyList<BlockStep> Steps,
    IReadOnlyList<ErrorHandler> Handlers) : BlockStep;

/// <summary><paramref name="States"/> are SQLSTATEs; empty: any error.</summary>
internal sealed record ErrorHandler(IReadOnlyList<string> States, IReadOnlyList<BlockStep> Steps);
