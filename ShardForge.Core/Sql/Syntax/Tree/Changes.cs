using System.Collections.ObjectModel;

namespace ShardForge.Sql.Syntax.Tree;

/// <summary>INSERT. <paramref name="Source"/> is null for DEFAULT VALUES.</summary>
internal sealed record Insert(int Position, NamedTable Table, IReadOnlyList<AssignmentTarget> Columns, Query? Source) : Statement(Position)
{
    public WithClause? With { get; init; }

    /// <summary>True for OVERRIDING SYSTEM VALUE, false for OVERRIDING USER VALUE, and null if there is no such clause.</summary>
    public bool? OverridesSystemValue { get; init; }

    public ConflictClause? OnConflict { get; init; }

    /// <summary>In the action of a rule: the rows for each of which VALUES is inserted.</summary>
    public TableSource? From { get; init; }

    /// <summary>The RETURNING list, which is empty if there is no such clause.</summary>
    public IReadOnlyList<SelectItem> Returning { get; init; } = [];
}

/// <summary>The target of an assignment: a column, or a part of it such as <c>a[1]</c> or <c>a.b</c>.</summary>
/// <remarks>
/// <paramref name="Path"/> is the whole target as an expression: a <see cref="ColumnReference"/> with any subscripts and field selections.
/// </remarks>
internal sealed record AssignmentTarget(int Position, string Column, Expression Path) : SyntaxNode(Position);

/// <summary>An ON CONFLICT clause.</summary>
/// <remarks>
/// The arbiter index is inferred from <paramref name="Keys"/> and, for a partial index, <paramref name="Where"/>, or it is named by
/// <paramref name="Constraint"/>. <paramref name="Assignments"/> is null for DO NOTHING.
/// </remarks>
internal sealed record ConflictClause(int Position, IReadOnlyList<IndexItem> Keys, Expression? Where, string? Constraint,
    IReadOnlyList<Assignment>? Assignments)
    : SyntaxNode(Position)
{
    /// <summary>The WHERE condition of DO UPDATE.</summary>
    public Expression? UpdateWhere { get; init; }
}

/// <summary>An item of SET: <c>a = 1</c>, or <c>(a, b) = (select …)</c> with several targets.</summary>
internal sealed record Assignment(int Position, IReadOnlyList<AssignmentTarget> Targets, Expression Value) : SyntaxNode(Position)
{
    /// <summary>Whether the targets were in parentheses, so that the value must be a row even for a single target.</summary>
    public bool IsRow { get; init; }
}

internal sealed record Update(int Position, NamedTable Table, IReadOnlyList<Assignment> Assignments) : Statement(Position)
{
    public WithClause? With { get; init; }

    public IReadOnlyList<TableSource> From { get; init; } = [];

    public Expression? Where { get; init; }

    public IReadOnlyList<SelectItem> Returning { get; init; } = [];
}

internal sealed record Delete(int Position, NamedTable Table) : Statement(Position)
{
    public WithClause? With { get; init; }

    public IReadOnlyList<TableSource> Using { get; init; } = [];

    public Expression? Where { get; init; }

    public IReadOnlyList<SelectItem> Returning { get; init; } = [];
}

internal sealed record Merge(int Position, NamedTable Target, TableSource Source, Expression On, IReadOnlyList<MergeBranch> Branches)
    : Statement(Position)
{
    public WithClause? With { get; init; }

    public IReadOnlyList<SelectItem> Returning { get; init; } = [];
}

/// <summary>A RETURNING list that may refer to the row before and after its change. A name is null unless WITH gives it.</summary>
internal sealed class ReturningVersions(IList<SelectItem> items, string? oldName, string? newName) : ReadOnlyCollection<SelectItem>(items)
{
    public string? OldName => oldName;

    public string? NewName => newName;

    /// <summary>The names of the form <c>old.x</c> and <c>new.x</c> in the list.</summary>
    public IReadOnlyList<string[]> Fields { get; init; } = [];
}

/// <summary>A WHEN clause of MERGE. The first clause that applies to a row is executed.</summary>
/// <remarks><paramref name="IsMatched"/> is set for the clauses that have a target row.</remarks>
internal sealed record MergeBranch(int Position, bool IsMatched, Expression? Condition, MergeAction Action) : SyntaxNode(Position)
{
    /// <summary>Whether this is WHEN NOT MATCHED BY SOURCE.</summary>
    public bool LacksSource { get; init; }
}

internal abstract record MergeAction(int Position) : SyntaxNode(Position);

internal sealed record MergeNothing(int Position) : MergeAction(Position);

internal sealed record MergeDelete(int Position) : MergeAction(Position);

internal sealed record MergeUpdate(int Position, IReadOnlyList<Assignment> Assignments) : MergeAction(Position);

/// <summary>The INSERT action of MERGE. <paramref name="Values"/> is null for DEFAULT VALUES.</summary>
internal sealed record MergeInsert(int Position, IReadOnlyList<AssignmentTarget> Columns, IReadOnlyList<Expression>? Values)
    : MergeAction(Position)
{
    public bool? OverridesSystemValue { get; init; }
}

internal sealed record Truncate(int Position, IReadOnlyList<NamedTable> Tables, bool RestartsIdentity, bool IsCascade)
    : Statement(Position);

/// <summary>COPY FROM or COPY TO. Options in the old syntax are converted to their new names.</summary>
/// <remarks>
/// If <paramref name="Table"/> is null, <paramref name="Source"/> is a query or a statement with RETURNING. <paramref name="File"/> is a
/// path on the server, or null for STDIN or STDOUT.
/// </remarks>
internal sealed record Copy(int Position, ObjectName? Table, IReadOnlyList<string> Columns, Statement? Source, bool IsFrom, string? File)
    : Statement(Position)
{
    public IReadOnlyList<OptionItem> Options { get; init; } = [];

    public Expression? Where { get; init; }
}
