using System.Buffers;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The type of the last column of <c>pg_event_trigger_ddl_commands()</c>. As in PostgreSQL, it has no external form.</summary>
internal sealed class DdlCommandFormat : TextFormat
{
    public override SqlValue Parse(string text, EvaluationContext context) => throw Refuse("accept");

    public override string Format(SqlValue value, EvaluationContext context) => throw Refuse("display");

    public override void Write(SqlValue value, IBufferWriter<byte> output) => throw Refuse("display");

    private static SqlException Refuse(string verb) => new(SqlState.FeatureNotSupported, $"cannot {verb} a value of type pg_ddl_command");
}
