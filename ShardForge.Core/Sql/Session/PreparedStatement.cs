using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A prepared statement, created by PREPARE or by the wire protocol's Parse message.</summary>
internal sealed class PreparedStatement(string name, string source, PreparedText text, IReadOnlyList<SqlType> givenTypes)
{
    public string Name { get; } = name;

    public string Source { get; } = source;

    public PreparedText Text { get; } = text;

    public bool IsFromSql { get; init; }

    /// <summary>When the statement was prepared, in microseconds since 2000-01-01 UTC.</summary>
    public long PreparedAt { get; set; }

    /// <summary>The parameter types and result columns, or null until the statement is first described.</summary>
    public StatementDescription? Description { get; private set; }

    public bool IsEmpty => Text.Statements.Count == 0;

    public bool IsPlanned => Text.Statements is [{ Statement: Query or Insert or Update or Delete or Merge }];

    /// <summary>The parameter types known so far. <see cref="SqlTypes.Unknown"/> marks a type that is still to be inferred.</summary>
    public IReadOnlyList<SqlType> ParameterTypes => Description?.ParameterTypes ?? givenTypes;

    /// <summary>
    /// Describes the statement. A query or DML statement keeps its first description. FETCH and EXECUTE are described anew, because their
    /// cursor or statement may have been replaced.
    /// </summary>
    public async ValueTask<StatementDescription> DescribeAsync(SqlSession session, CancellationToken cancellationToken) =>
        Description = IsEmpty ? new StatementDescription(givenTypes, Columns: null)
            : IsPlanned && Description is not null ? Description
            : await StatementDescriber.DescribeAsync(session, Text, givenTypes, cancellationToken).ConfigureAwait(false);
}
