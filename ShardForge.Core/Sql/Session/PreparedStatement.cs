using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A statement that a client has sent to run it later, by PREPARE or by the protocol's Parse.</summary>
internal sealed class PreparedStatement(string name, string source, PreparedText text, IReadOnlyList<SqlType> givenTypes)
{
    public string Name { get; } = name;

    public string Source { get; } = source;

    public PreparedText Text { get; } = text;

    public bool IsFromSql { get; init; }

    /// <summary>Microseconds since 2000-01-01 UTC.</summary>
    public long PreparedAt { get; set; }

    /// <summary>Null: nobody has asked yet.</summary>
    public StatementDescription? Description { get; private set; }

    public bool IsEmpty => Text.Statements.Count == 0;

    public bool IsPlanned => Text.Statements is [{ Statement: Query or Insert or Update or Delete or Merge }];

    /// <summary>The types of the parameters as far as they are known; <see cref="SqlTypes.Unknown"/>: the statement will say it.</summary>
    public IReadOnlyList<SqlType> ParameterTypes => Description?.ParameterTypes ?? givenTypes;

    /// <summary>A planned statement keeps its first description; that of FETCH or EXECUTE depends on what the name means now.</summary>
    public async ValueTask<StatementDescription> DescribeAsync(SqlSession session, CancellationToken cancellationToken) =>
        Description = IsEmpty ? new StatementDescription(givenTypes, Columns: null)
            : IsPlanned && Description is not null ? Description
            : await session.DescribeAsync(Text, givenTypes, cancellationToken).ConfigureAwait(false);
}
