using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Types;

/// <summary>The supported collations. All of them order text by its UTF-8 bytes, which is code point order.</summary>
internal static class Collations
{
    public static void Require(ObjectName collation, SqlType type)
    {
        if (!(type.Element ?? type).IsString)
            throw new SqlException(SqlState.DatatypeMismatch, $"collations are not supported by type {type}", collation.Position);
        if (collation.Name is not ("C" or "POSIX" or "default" or "ucs_basic" or "C.utf8" or "C.UTF-8"))
            throw SqlException.NotSupported($"Collation \"{collation.Name}\"", collation.Position);
    }
}
