using System.Text;
using System.Text.Unicode;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Ambient;

/// <summary>Adds to the error of a conflict which table or key it is in, and what the application can do about it.</summary>
/// <remarks>
/// A plain SQL transaction keeps PostgreSQL's message, and gets the advice as a hint. In a scope the advice is part of the message too,
/// because nobody has chosen its isolation level, and the message of an inner exception is all that a log may show.
/// </remarks>
internal static class ConflictAdvice
{
    private const int KeyBytesMax = 200;

    public static SqlException OfStatement(SqlSession session, TransactionConflictException conflict) => Explain(session,
        ErrorTranslation.Translate(conflict)!, conflict, session.Transaction.Level == SqlIsolationLevel.Serializable, isShared: true);

    public static SqlException OfCommit(SqlSession session, TransactionConflictException conflict, bool isSerializable, bool isShared) =>
        Explain(session, isSerializable ? RowVersions.ReadConflict(conflict) : ErrorTranslation.Translate(conflict)!, conflict,
            isSerializable, isShared);

    public static TransactionConflictException OfKeys(TransactionConflictException conflict, bool isSerializable) =>
        new($"{Advise(conflict.Key, table: null, isSerializable, isShared: true)} {conflict.Message}", conflict);

    private static SqlException Explain(
        SqlSession session, SqlException error, TransactionConflictException conflict, bool isSerializable, bool isShared)
    {
        Table? table = FindTable(session, conflict.Key);
        string advice = Advise(conflict.Key, table, isSerializable, isShared);
        return new(error.SqlState, isShared ? $"{error.Message}. {advice}" : error.Message, innerException: conflict)
        {
            Detail = error.Detail,
            Hint = advice,
            SchemaName = table?.Schema,
            TableName = table?.Name,
        };
    }

    private static string Advise(byte[]? key, Table? table, bool isSerializable, bool isShared)
    {
        string place = table is not null ? $"The conflict is in table \"{table.Name}\". "
            : key is not null && !NamespaceKey.IsReserved(key) ? $"The conflict is at key {Show(key)}. " : "";
        return place + (!isSerializable ? "Retry the transaction."
            : "Retry the transaction. At Serializable, it commits only if nothing that it has read has changed. If writers keep it from "
                + $"committing, choose ReadCommitted{(isShared ? " (a TransactionScope is Serializable by default)" : "")}, "
                + "or do the reading in a separate transaction that writes nothing.");
    }

    private static string Show(byte[] key) =>
        key.Length <= KeyBytesMax && Utf8.IsValid(key) && Encoding.UTF8.GetString(key) is var text && !text.Any(char.IsControl)
            ? $"\"{text}\"" : ByteOrder.Show(key);

    private static Table? FindTable(SqlSession session, byte[]? key)
    {
        if (key is not { Length: > NamespaceKey.HeadBytes } || NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return null;
        ReadOnlySpan<byte> rest = key.AsSpan(NamespaceKey.HeadBytes);
        long storage = KeyEncoding.ReadInteger(ref rest);
        return session.Context.Server?.Catalog.Tables.FirstOrDefault(table => table.StorageId == storage);
    }
}
