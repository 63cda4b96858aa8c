overlay:
    image: siderolabs/sbc-raspberrypi
    name: rpi_generic
    options:
        configTxt: |-
            a=1

            b=2
        configTxtAppend: |
            dtoverlay=disable-bt
            [pi4]
            arm_boost=1
        list:
            - a
            - 1
        nested:
            flag: true
            size: 4
customization:
    extraKernelArgs:
        - -console
        - console=ttyS0,115200n8
        - ip=10.0.0.2::10.0.0.1:255.255.255.0::eth0:off
        - 'ip=:::::eth0:'
        - video=efifb:off
        - acpi_osi="Windows 2020"
        - acpi_osi=!
        - 'a: b'
        - 'a #b'
        - "1"
        - "1.5"
        - "0x1f"
        - "off"
        - "null"
        - '*x'
        - it's
        - '''a'''
        - '[a]'
        - '-'
        - "12:30"
        - dyndbg="file drivers/usb/core/hub.c +p; file drivers/usb/core/driver.c +p; file drivers/usb/host/xhci.c +p"
    bootloader: sd-boot
