namespace ShardForge.Tests.ObjectStores;

/// <summary>A non-seekable stream that returns small pieces, like the streams from which a backup is written.</summary>
internal class OnceStream(Stream inner) : Stream
{
    private const int PieceBytes = 70_000;

    public override bool CanRead => true;

    public override bool CanSeek => false;

    public override bool CanWrite => false;

    public override long Length => throw new NotSupportedException();

    public override long Position { get => throw new NotSupportedException(); set => throw new NotSupportedException(); }

    public override int Read(byte[] buffer, int offset, int count) => inner.Read(buffer, offset, Math.Min(count, PieceBytes));

    public override void Flush()
    {
    }

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();
}

/// <summary>A stream that ends early after some bytes, with or without an exception.</summary>
internal sealed class CutStream(Stream inner, int bytes, bool breaks) : OnceStream(inner)
{
    private int _left = bytes;

    public override int Read(byte[] buffer, int offset, int count)
    {
        if (_left == 0 && breaks && count > 0)
            throw new IOException("It breaks here");
        int read = base.Read(buffer, offset, Math.Min(count, _left));
        _left -= read;
        return read;
    }
}
