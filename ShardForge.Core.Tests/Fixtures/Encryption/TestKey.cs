using System.Security.Cryptography;
using System.Text;
using ShardForge.Backup;

namespace ShardForge.Tests.Encryption;

/// <summary>A key of a key service that can be down. Keys with the same name are the same key.</summary>
internal sealed class TestKey(string name) : IKeyWrapper
{
    private volatile bool _isDown;

    public string KeyName => name;

    public bool IsDown { get => _isDown; set => _isDown = value; }

    public static EncryptionOptions Options(string name, params string[] earlier) =>
        new() { KeyWrapper = new TestKey(name), EarlierKeyWrappers = [.. earlier.Select(static each => new TestKey(each))] };

    public ValueTask<byte[]> WrapAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        using Aes aes = Connect();
        return new(aes.EncryptEcb(key.Span, PaddingMode.PKCS7));
    }

    public ValueTask<byte[]> UnwrapAsync(ReadOnlyMemory<byte> wrapped, CancellationToken cancellationToken = default)
    {
        using Aes aes = Connect();
        return new(aes.DecryptEcb(wrapped.Span, PaddingMode.PKCS7));
    }

    private Aes Connect()
    {
        if (_isDown)
            throw new HttpRequestException("Connection refused");
        Aes aes = Aes.Create();
        aes.Key = SHA256.HashData(Encoding.UTF8.GetBytes(name));
        return aes;
    }
}
