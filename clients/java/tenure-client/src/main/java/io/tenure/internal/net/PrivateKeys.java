package io.tenure.internal.net;

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.NoSuchAlgorithmException;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.interfaces.RSAKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Arrays;
import java.util.List;

/** Reads the private key of a certificate. The JDK knows only PKCS#8, but OpenSSL, cfssl and kubeadm also write PKCS#1 and SEC1. */
final class PrivateKeys {
    private static final byte INTEGER = 0x02;
    private static final byte OCTET_STRING = 0x04;
    private static final byte SEQUENCE = 0x30;
    /** From this length on, DER first writes how many bytes the length has. */
    private static final int LONG_FORM = 0x80;

    private PrivateKeys() {}

    static PrivateKey read(PemFile keyFile, PublicKey certified, PemFile certFile) {
        if (keyFile.hasEncryptedKey()) {
            throw keyFile.invalid("is encrypted; decrypt it with `openssl pkey`, or pass a KeyManagerFactory");
        }
        List<byte[]> keys = keyFile.blocks("PRIVATE KEY");
        for (byte[] bare : keyFile.blocks("(RSA|EC) PRIVATE KEY")) {
            keys.add(der(SEQUENCE, der(INTEGER, new byte[1]), algorithmOf(certified), der(OCTET_STRING, bare)));
        }
        if (keys.isEmpty()) {
            throw keyFile.invalid("has no private key; it must be a PEM file with PKCS#8, PKCS#1 or SEC1");
        }
        for (byte[] encoded : keys) {
            try {
                PrivateKey key = KeyFactory.getInstance(certified.getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(encoded));
                if (arePair(key, certified)) {
                    return key;
                }
            } catch (NoSuchAlgorithmException e) {
                throw certFile.invalid("uses " + certified.getAlgorithm() + ", which this JVM does not support; use RSA or ECDSA");
            } catch (GeneralSecurityException e) {
                // The key is damaged or has another algorithm, so it does not match either.
            }
        }
        throw keyFile.invalid("does not match the first certificate in " + certFile + "; use the files that were created together");
    }

    private static boolean arePair(PrivateKey key, PublicKey certified) throws GeneralSecurityException {
        if (key instanceof RSAKey) {
            return ((RSAKey) key).getModulus().equals(((RSAKey) certified).getModulus());
        }
        Signature signature = Signature.getInstance(key.getAlgorithm().equals("EC") ? "SHA256withECDSA" : key.getAlgorithm());
        signature.initSign(key);
        signature.update(certified.getEncoded());
        byte[] signed = signature.sign();
        signature.initVerify(certified);
        signature.update(certified.getEncoded());
        return signature.verify(signed);
    }

    /** Returns the AlgorithmIdentifier, which includes the curve. It is the first element of a SubjectPublicKeyInfo. */
    private static byte[] algorithmOf(PublicKey key) {
        byte[] info = key.getEncoded();
        int start = contentStart(info, 0);
        int content = contentStart(info, start);
        int length = new BigInteger(1, Arrays.copyOfRange(info, Math.min(start + 2, content - 1), content)).intValue();
        return Arrays.copyOfRange(info, start, content + length);
    }

    private static int contentStart(byte[] der, int element) {
        return element + 2 + Math.max(0, Byte.toUnsignedInt(der[element + 1]) - LONG_FORM);
    }

    private static byte[] der(byte tag, byte[]... parts) {
        int length = Arrays.stream(parts).mapToInt(part -> part.length).sum();
        int lengthBytes = Integer.BYTES - Integer.numberOfLeadingZeros(length | 1) / Byte.SIZE;
        ByteArrayOutputStream element = new ByteArrayOutputStream();
        element.write(tag);
        if (length >= LONG_FORM) {
            element.write(LONG_FORM + lengthBytes);
        }
        for (int place = lengthBytes - 1; place >= 0; place--) {
            element.write(length >> (place * Byte.SIZE));
        }
        Arrays.stream(parts).forEach(part -> element.write(part, 0, part.length));
        return element.toByteArray();
    }
}
