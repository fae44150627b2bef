using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Reads and writes values in the session's <c>client_encoding</c>.</summary>
internal static class ClientValues
{
    public static ClientEncoding? EncodingOf(EvaluationContext context) => context.Server?.Session.Settings.View.ClientEncoding;

    /// <summary>Reads the binary form.</summary>
    public static SqlValue Read(ClientEncoding? encoding, SqlType type, ReadOnlySpan<byte> bytes, EvaluationContext context) =>
        type.Format.Read(encoding is null ? bytes : encoding.ConvertBinary(type, bytes, isToClient: false, CatalogOf(context).Types.Find));

    public static void Write(
        ClientEncoding? encoding, SqlType type, SqlValue value, bool isBinary, IBufferWriter<byte> output, EvaluationContext context)
    {
        if (encoding is not null)
            Convert(encoding, type, value, isBinary, output, context);
        else if (isBinary)
            type.Format.Write(value, output);
        else
            type.Format.WriteText(value, output, context);
    }

    private static void Convert(
        ClientEncoding encoding, SqlType type, SqlValue value, bool isBinary, IBufferWriter<byte> output, EvaluationContext context)
    {
        ArrayBufferWriter<byte> utf8 = new();
        if (isBinary)
        {
            type.Format.Write(value, utf8);
            output.Write(encoding.ConvertBinary(type, utf8.WrittenSpan, isToClient: true, CatalogOf(context).Types.Find));
        }
        else
        {
            type.Format.WriteText(value, utf8, context);
            encoding.Write(utf8.WrittenSpan, output);
        }
    }

    private static CatalogImage CatalogOf(EvaluationContext context) => context.Server?.Catalog ?? CatalogImage.Empty;
}
